// Reads the filter options of lists and bulk actions. Threads: main.
#ifndef HOLDFAST_CLI_COMMANDS_FILTER_H
#define HOLDFAST_CLI_COMMANDS_FILTER_H

#include "cli/session.h"

// The filter as admin/ takes it, in a->arena, with ages resolved to times. NULL: an error is
// printed, for example for a filter that was given twice.
const struct json_value *filter_read(const struct invocation *inv, struct admin *a);
// The same, but the option `repeatable` may also be given several times, and becomes an array.
const struct json_value *filter_read_with_list(const struct invocation *inv, struct admin *a,
                                               const char *repeatable);
// The values of a repeated option, as an array in the arena.
const struct json_value *filter_values(const struct invocation *inv, const char *option,
                                       struct arena *arena);
// Prints "filter: ..." on standard error.
void filter_print(const struct json_value *filter);

// Warns about each filter of the command that names nothing that exists. It connects only if there
// is such a filter. False: PostgreSQL is `required` but cannot be reached; an error is printed.
MUST_CHECK bool filter_check_names(const struct invocation *inv, const struct config *cfg,
                                   bool required);

#endif
