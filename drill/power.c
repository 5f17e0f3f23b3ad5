// What the user lets the drill do to the servers, carried out: each command with a time limit, and
// what was taken away is given back at the end of a letter, also when the drill was asked to end.
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "drill/drill_int.h"

enum { LIMIT_S = 120, LOOK_US = 50 * 1000 };

bool letter_may(struct letter *l)
{
    for (enum drill_command c = 0; c < DRILL_COMMAND_COUNT; c++)
        if (command_letter(c) == l->row->name && l->drill->commands.lines[c] == NULL)
            letter_misses(l, arena_printf(l->drill->arena, "--commands: %s", command_name(c)));
    return l->n_missing == 0;
}

static const struct {
    enum drill_command takes, gives_back;
} pairs[] = {
    {COMMAND_redis_stop, COMMAND_redis_start},
    {COMMAND_redis_fill, COMMAND_redis_empty},
    {COMMAND_step_database_clock, COMMAND_step_database_clock},
    {COMMAND_fence_primary, COMMAND_promote_standby},
    {COMMAND_promote_standby, COMMAND_rejoin_standby},
};

static void note_owed(struct drill *d, enum drill_command command, long seconds)
{
    d->owed[command] = false;
    for (size_t i = 0; i < COUNT_OF(pairs); i++)
        if (pairs[i].takes == command)
            d->owed[pairs[i].gives_back] = pairs[i].gives_back != command || seconds != 0;
}

// NULL, or why it could not be carried out.
static const char *carry_out(struct drill *d, enum drill_command command, long seconds)
{
    const char *line = command_with_seconds(d->arena, d->commands.lines[command], seconds);
    const char *log = arena_printf(d->arena, "%s/%s.log", d->dir, command_name(command));
    const char *const argv[] = {"/bin/sh", "-c", line, NULL};
    struct process p = {.name = command_name(command)};
    int limit_s = d->commands.limit_s != 0 ? d->commands.limit_s : LIMIT_S;
    int64_t deadline = clock_deadline_us(limit_s * CLOCK_SECOND);
    char how[64];
    if (!process_start(&p, argv, NULL, log))
        return arena_printf(d->arena, "%s could not be started: %s", p.name, strerror(errno));
    while (!process_ended(&p)) {
        if (clock_mono_us() > deadline) {
            kill(-p.pid, SIGKILL);
            process_stop(&p, SIGKILL, CLOCK_SECOND);
            return arena_printf(d->arena, "%s did not end within %d s", p.name, limit_s);
        }
        usleep(LOOK_US); // also when the drill shall end: half a command is worse than a late end
    }
    return p.status == 0 ? NULL
                         : arena_printf(d->arena, "%s ended with %s (--keep keeps its output)",
                                        p.name, process_how(&p, how, sizeof how));
}

bool letter_command(struct letter *l, enum drill_command command, long seconds)
{
    struct drill *d = l->drill;
    if (d->interrupted)
        return letter_unreached(l, "the drill was interrupted");
    if (strstr(d->commands.lines[command], "{seconds}") != NULL)
        letter_step(l, "%s %ld", command_name(command), seconds);
    else
        letter_step(l, "%s", command_name(command));
    note_owed(d, command, seconds);
    const char *why = carry_out(d, command, seconds);
    l->only_once = l->only_once || why != NULL;
    return why == NULL || letter_unreached(l, "%s", why);
}

void letter_gives_back(struct letter *l)
{
    struct drill *d = l->drill;
    for (enum drill_command c = 0; c < DRILL_COMMAND_COUNT; c++) {
        if (!d->owed[c])
            continue;
        note_owed(d, c, 0);
        letter_step(l, "%s, to restore service", command_name(c));
        const char *why = carry_out(d, c, 0);
        l->only_once = l->only_once || why != NULL;
        if (why != NULL)
            (void)letter_unreached(l, "%s", why);
    }
    if (sql_session_broken(d->admin))
        (void)!place_meets_server(l);
}
