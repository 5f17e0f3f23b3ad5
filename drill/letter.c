// A letter being made: what was done, what was asserted with the values that were seen, and the
// waits for facts. Every wait has a limit, and ends at once when the drill shall end.
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/memory.h"
#include "drill/drill_int.h"

static constexpr double FAILED_S = 3;
enum {
    POLL_US = 50 * 1000,
    ASK_US = 15 * 1000 * 1000,
    SEEN = 512,
};

void drill_say(const char *format, ...)
{
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    fprintf(stderr, "%s\n", line);
    fflush(stderr);
}

bool drill_nap(struct drill *d, int64_t us)
{
    struct timespec timeout = {us / CLOCK_SECOND, us % CLOCK_SECOND * 1000};
    if (!d->interrupted && sigtimedwait(&d->signals, NULL, &timeout) > 0) {
        d->interrupted = true;
        drill_say("interrupted: cleaning up");
    }
    return !d->interrupted && clock_mono_us() < d->deadline_us;
}

void letter_step(struct letter *l, const char *format, ...)
{
    char text[900];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    double at = (double)(clock_mono_us() - l->began_us) / 1e6;
    drill_say("  %c %7.2f s  %s", l->row->name, at, text);
    if (l->n_steps < COUNT_OF(l->steps))
        l->steps[l->n_steps++] = arena_printf(l->drill->arena, "%.2f s: %s", at, text);
}

void letter_misses(struct letter *l, const char *what)
{
    if (l->n_missing < COUNT_OF(l->missing))
        l->missing[l->n_missing++] = arena_printf(l->drill->arena, "%s", what);
}

bool letter_unreached(struct letter *l, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    if (l->unreached == NULL) { // the first reason is the one
        l->unreached = arena_vprintf(l->drill->arena, format, args);
        letter_step(l, "not reached: %s", l->unreached);
    }
    va_end(args);
    return false;
}

bool letter_asserts(struct letter *l, bool holds, const char *what, const char *wanted,
                    const char *observed)
{
    struct arena *arena = l->drill->arena;
    l->asserted = memory_resize(l->asserted, l->n_asserted + 1, sizeof *l->asserted);
    l->asserted[l->n_asserted++] =
        (struct assertion){arena_printf(arena, "%s", what), arena_printf(arena, "%s", wanted),
                           arena_printf(arena, "%s", observed), holds};
    if (!holds)
        drill_say("  %c  FAILED: %s: expected %s, got \"%s\"", l->row->name, what, wanted,
                  observed);
    return holds;
}

bool letter_holds(const struct letter *l)
{
    for (size_t i = 0; i < l->n_asserted; i++)
        if (!l->asserted[i].holds)
            return false;
    return true;
}

bool letter_number(struct letter *l, const char *what, int64_t wanted, int64_t observed)
{
    char want[32], saw[32];
    snprintf(want, sizeof want, "%lld", (long long)wanted);
    snprintf(saw, sizeof saw, "%lld", (long long)observed);
    return letter_asserts(l, wanted == observed, what, want, saw);
}

bool letter_lets(struct letter *l, const char *name, int64_t epoch)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s.%lld", l->drill->dir, name, (long long)epoch);
    FILE *out = fopen(path, "w");
    if (out == NULL || fclose(out) != 0)
        return letter_unreached(l, "%s cannot be written", path);
    return true;
}

// ---- questions ----

static const char *ask_text(struct drill *d, const char *sql)
{
    if (sql_session_run(d->admin, sql, ASK_US) == SQL_DONE)
        return sql_session_value(d->admin, 0, 0);
    return "";
}

const char *ask(struct drill *d, const char *sql, ...)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    va_list args;
    va_start(args, sql);
    text_vaddf(&t, sql, args);
    va_end(args);
    const char *value = ask_text(d, t.p);
    if (*sql_session_error(d->admin) != '\0')
        drill_say("  asking PostgreSQL: %s", sql_session_error(d->admin));
    return value;
}

int64_t ask_number(struct drill *d, const char *sql, ...)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    va_list args;
    va_start(args, sql);
    text_vaddf(&t, sql, args);
    va_end(args);
    const char *value = ask(d, "%s", t.p);
    return *value != '\0' ? strtoll(value, NULL, 10) : -1;
}

// Until the statement answers `wanted`. What was seen last is in `seen`.
PRINTF_LIKE(5, 0)
static bool wait_for(struct letter *l, const char *wanted, double limit_s, char seen[SEEN],
                     const char *sql, va_list args)
{
    struct drill *d = l->drill;
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    text_vaddf(&t, sql, args);
    limit_s = limit_s > FAILED_S && !letter_holds(l) ? FAILED_S : limit_s; // the verdict is known
    int64_t deadline = clock_deadline_us((int64_t)(limit_s * 1e6));
    for (;;) {
        snprintf(seen, SEEN, "%s", ask_text(d, t.p));
        if (*sql_session_error(d->admin) != '\0')
            snprintf(seen, SEEN, "(%s)", sql_session_error(d->admin));
        if (strcmp(seen, wanted) == 0)
            return true;
        if (clock_mono_us() >= deadline || !drill_nap(d, POLL_US))
            return false;
    }
}

bool must(struct letter *l, const char *what, const char *wanted, double limit_s, const char *sql,
          ...)
{
    char seen[SEEN];
    va_list args;
    va_start(args, sql);
    bool holds = wait_for(l, wanted, limit_s, seen, sql, args);
    va_end(args);
    return letter_asserts(l, holds, what, wanted, seen);
}

bool reach(struct letter *l, const char *what, const char *wanted, double limit_s, const char *sql,
           ...)
{
    char seen[SEEN];
    va_list args;
    va_start(args, sql);
    bool there = wait_for(l, wanted, limit_s, seen, sql, args);
    va_end(args);
    if (!there)
        return letter_unreached(l, "%s: wanted %s, seen \"%s\" after %g s", what, wanted, seen,
                                limit_s);
    letter_step(l, "%s: %s", what, seen);
    return true;
}
