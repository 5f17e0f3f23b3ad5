// The order of a drill: the place is made, letters run one after the other, the place is taken
// away.
#include "drill/drill.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "drill/drill_int.h"

enum { TRIES = 3, LIMIT_S = 24 * 60, LAST_START_S = 22 * 60 };

const struct letter_row letter_rows[] = {
    {'A', "continuous checkpoints", "two writes in sequence by one epoch", letter_a},
    {'B', "an old owner resumes",
     "a worker is paused (SIGSTOP) in a step, its lease expires, another takes over, and the old "
     "one resumes (SIGCONT)",
     letter_b},
    {'C', "concurrent writes in one epoch", "2 to 16 writers with one expected revision",
     letter_c},
    {'D', "takeover after lease validation",
     "the holder locks and validates its lease, then pauses", letter_d},
    {'E', "crash after a tool call",
     "the dispatcher is killed after the tool executes and before the result is recorded",
     letter_e},
    {'F', "cancellation races",
     "a cancel races with a prepared, a dispatching and an unknown operation, and with the final "
     "commit",
     letter_f},
    {'G', "late messages of an earlier run",
     "a late response, late wake-ups and a late intent of an old run reach a new one", letter_g},
    {'H', "failover",
     "the primary fails with unreplicated writes, the standby is promoted, and the old primary "
     "returns",
     letter_h},
    {'I', "no lost or duplicate submissions",
     "PostgreSQL refuses for 10 s; a stall beyond max.poll.interval.ms; kills before an offset "
     "commit; eight pods join and leave; Kafka is unreachable; the offsets are reset",
     letter_i},
    {'J', "exactly-once events",
     "the relay is killed at random and between publishing and deleting, duplicated, paused and "
     "cut off; a transaction commits late; an event is too large; the brokers restart",
     letter_j},
    {'K', "poison",
     "a handler that kills its worker, records that cannot be decoded, JSON that jsonb refuses",
     letter_k},
    {'L', "a parked run is woken once",
     "all pods are killed between a result and its wake-up; two simultaneous results; a timeout "
     "races with a signal",
     letter_l},
    {'M', "clocks",
     "the database's clock steps by +60 s and by -1 h; a pod's clock is wrong by a day", letter_m},
    {'N', "Redis failures", "Redis is unreachable, silent, slow, flushed, wrong, stopped or full",
     letter_n},
    {'O', "an old snapshot", "a transaction is held open while many leases are renewed", letter_o},
};
const size_t n_letter_rows = COUNT_OF(letter_rows);

static bool chosen(const struct drill_options *o, char name)
{
    for (size_t i = 0; i < o->n_letters; i++)
        if (strcmp(o->letters[i], "all") == 0 ||
            (o->letters[i][0] == name && o->letters[i][1] == '\0'))
            return true;
    return false;
}

static bool check_letters(struct drill *d)
{
    const struct drill_options *o = d->options;
    for (size_t i = 0; i < o->n_letters; i++) {
        bool known = strcmp(o->letters[i], "all") == 0;
        for (size_t k = 0; k < n_letter_rows; k++)
            known = known || (o->letters[i][0] == letter_rows[k].name && o->letters[i][1] == '\0');
        if (!known)
            return drill_fail(d, "unknown experiment \"%s\": use A to O, or all", o->letters[i]);
    }
    return true;
}

static bool read_commands(struct drill *d)
{
    struct text error CLEANUP(text_free) = TEXT_EMPTY;
    const char *path = d->options->commands;
    return path == NULL || commands_read(path, d->arena, &d->commands, &error) ||
           drill_fail(d, "%s", text_span(&error).p);
}

// Fresh groups for each try: members that were killed stay in theirs for a while.
static void name_groups(struct drill *d, const char *id)
{
    d->n_sets = d->n_fixed_sets;
    d->sets[d->n_sets++] = arena_printf(d->arena, "ingest.group=%s-%s-pods", d->prefix, id);
    d->sets[d->n_sets++] =
        arena_printf(d->arena, "dispatch.group=%s-%s-dispatchers", d->prefix, id);
}

static void all_pass(struct drill *d)
{
    struct front *fronts[] = {d->pg, d->redis, d->calls};
    for (size_t i = 0; i < COUNT_OF(fronts); i++)
        if (fronts[i] != NULL)
            front_set(fronts[i], FRONT_PASS, 0);
    brokers_set(d, FRONT_PASS);
}

static void try_letter(struct drill *d, struct letter *l)
{
    l->tries++;
    snprintf(l->id, sizeof l->id, "%c%d", l->row->name - 'A' + 'a', l->tries);
    l->unreached = NULL;
    l->settled = false;
    l->n_asserted = l->n_steps = l->n_missing = 0;
    name_groups(d, l->id);
    // After H, a run whose ID seems older than the failover would not start at epoch 1.
    (void)ask(d, "update control set lost_before = null where lost_before is not null");
    l->row->run(d, l);
    letter_gives_back(l);
    pods_end_all(d);
    all_pass(d);
}

static void judge(struct drill *d, struct letter *l, struct report *r)
{
    bool holds = l->unreached == NULL && !d->interrupted && letter_holds(l) &&
                 (l->settled || l->n_missing > 0);
    l->result = !holds ? LETTER_FAILED : l->n_missing > 0 ? LETTER_NOT_APPLICABLE : LETTER_PASSED;
    r->passed += l->result == LETTER_PASSED;
    r->failed += l->result == LETTER_FAILED;
    r->not_applicable += l->result == LETTER_NOT_APPLICABLE;
    l->took_us = clock_mono_us() - l->began_us;
    drill_say("%c %s: %s, %zu asserted, %.1f s", l->row->name, l->row->title,
              l->result == LETTER_PASSED   ? "passed"
              : l->result == LETTER_FAILED ? "FAILED"
                                           : "not applicable",
              l->n_asserted, (double)l->took_us / 1e6);
}

static void run_letters(struct drill *d, struct report *r)
{
    int64_t last_start = clock_deadline_us(LAST_START_S * CLOCK_SECOND);
    for (size_t i = 0; i < n_letter_rows && !d->interrupted; i++) {
        if (!chosen(d->options, letter_rows[i].name))
            continue;
        struct letter *l = &r->letters[r->n++];
        *l = (struct letter){.row = &letter_rows[i],
                             .drill = d,
                             .began_us = clock_mono_us(),
                             .began_wall_us = clock_wall_us()};
        drill_say("%c %s: %s", l->row->name, l->row->title, l->row->injects);
        do {
            if (clock_mono_us() > last_start)
                (void)letter_unreached(l, "the drill ran out of time");
            else
                try_letter(d, l);
        } while (l->unreached != NULL && !l->only_once && letter_holds(l) && l->tries < TRIES &&
                 !d->interrupted && clock_mono_us() < last_start);
        judge(d, l, r);
    }
    if (d->interrupted)
        (void)drill_fail(d, "interrupted by a signal");
}

static void end_all(struct drill *d)
{
    pods_end_all(d);
    proxy_close(d->proxy);
    remote_close(d->remote);
    if (d->broker != NULL && d->admin != NULL)
        place_take_away(d);
    records_close(d);
    sql_session_close(d->admin);
}

static void free_all(struct drill *d, struct report *r)
{
    text_free(&d->dsn_pod);
    text_free(&d->dsn_pod_direct);
    for (size_t i = 0; i < r->n; i++)
        free(r->letters[i].asserted);
    free(r->letters);
    arena_free(d->arena);
}

static void block_signals(struct drill *d)
{
    sigemptyset(&d->signals);
    sigaddset(&d->signals, SIGINT);
    sigaddset(&d->signals, SIGTERM);
    sigaddset(&d->signals, SIGHUP);
    sigprocmask(SIG_BLOCK, &d->signals, NULL);
    signal(SIGPIPE, SIG_IGN);
}

void drill_cannot(const char *why)
{
    struct drill d = {.arena = arena_new()};
    (void)drill_fail(&d, "%s", why);
    report_summary(&d, &(struct report){0});
    arena_free(d.arena);
}

int drill_run(const struct drill_options *options)
{
    struct drill d = {.options = options,
                      .cfg = options->cfg,
                      .arena = arena_new(),
                      .deadline_us = clock_deadline_us(LIMIT_S * CLOCK_SECOND),
                      .began_wall_us = clock_wall_us()};
    struct report r = {.letters = memory_new(n_letter_rows, sizeof *r.letters)};
    bool none = options->n_letters == 1 && strcmp(options->letters[0], "none") == 0;
    block_signals(&d);
    bool ran =
        (none || check_letters(&d)) && read_commands(&d) && report_may(&d) && place_make(&d, none);
    if (ran && !none) {
        d.n_fixed_sets = d.n_sets;
        run_letters(&d, &r);
        ran = report_write(&d, &r);
    }
    end_all(&d);
    report_summary(&d, &r);
    if (d.error[0] != '\0')
        drill_say("error: %s", d.error);
    int code = !ran || d.error[0] != '\0' ? 2 : r.failed > 0 ? 1 : 0;
    free_all(&d, &r);
    return code;
}
