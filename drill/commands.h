// What the user lets the drill do to the servers: a file of command lines, in the part of TOML that
// such a file needs (name = "text" or name = 'text', limit_s = number, comments, blank lines).
//
// A command line may hold a password: it goes to the shell and nowhere else, neither into the
// report nor onto standard error.
#ifndef HOLDFAST_DRILL_COMMANDS_H
#define HOLDFAST_DRILL_COMMANDS_H

#include "base/arena.h"
#include "base/check.h"
#include "base/text.h"

// COMMAND(name, the letter that needs it, what it does). deploy/drill-commands.toml has the same rows.
#define DRILL_COMMANDS(COMMAND)                                                                    \
    COMMAND(cut_standby, 'H',                                                                      \
            "let the standby catch up, then silently drop all replication "                     \
            "traffic from the primary")                                              \
    COMMAND(fence_primary, 'H', "stop the primary abruptly")                  \
    COMMAND(promote_standby, 'H',                                                                  \
            "promote the standby and wait until it accepts writes through postgres.dsn")         \
    COMMAND(return_primary, 'H', "start the old primary unchanged, at its old address")          \
    COMMAND(rejoin_standby, 'H',                                                                   \
            "make the old primary a standby of the promoted server and wait until it " \
            "streams")                                                                             \
    COMMAND(restart_kafka, 'J', "restart every broker and wait until they respond")           \
    COMMAND(step_database_clock, 'M',                                                              \
            "offset the database host's clock by "                                    \
            "{seconds}, which may be negative; 0 restores it")                                   \
    COMMAND(wrong_pod_clock, 'M',                                                                  \
            "a prefix for a pod's command line that "                          \
            "offsets the pod's clock by {seconds}")                                   \
    COMMAND(redis_stop, 'N', "stop Redis")                                                         \
    COMMAND(redis_start, 'N', "start Redis and wait until it responds")                           \
    COMMAND(redis_fill, 'N', "make Redis reject writes for lack of memory")                        \
    COMMAND(redis_empty, 'N', "let Redis accept writes again")

#define DRILL_COMMAND_ENUM(name, letter, what) COMMAND_##name,
enum drill_command { DRILL_COMMANDS(DRILL_COMMAND_ENUM) DRILL_COMMAND_COUNT };
#undef DRILL_COMMAND_ENUM

struct commands {
    const char *lines[DRILL_COMMAND_COUNT]; // NULL: not named
    int limit_s;                            // of each; 0: not said
};

const char *command_name(enum drill_command command);
char command_letter(enum drill_command command);
// Texts live in the arena. False: ret_error names the file, the line and what is wrong.
MUST_CHECK bool commands_read(const char *path, struct arena *arena, struct commands *ret,
                              struct text *ret_error);
// The line with {seconds} replaced.
const char *command_with_seconds(struct arena *arena, const char *line, long seconds);

#endif
