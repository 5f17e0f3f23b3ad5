// holdfast drill: the experiments, against the services that the configuration names.
#include "drill/drill.h"
#include "cli/commands.h"
#include "cli/session.h"

#include <stdlib.h>

enum { MAX_SETS = 256, MAX_LETTERS = 16 };

struct list {
    const char *values[MAX_SETS];
    size_t n;
};

static void keep(const char *value, void *opaque)
{
    struct list *list = opaque;
    if (list->n < MAX_SETS)
        list->values[list->n++] = value;
}

int command_drill(struct invocation *inv)
{
    if (invocation_flag(inv, "handler"))
        return drill_handler();
    struct list sets = {.n = 0};
    const char *letters[MAX_LETTERS];
    size_t n = invocation_count(inv);
    if (n == 0)
        return say_usage(inv, "specify experiments A to O, or all");
    for (size_t i = 0; i < n; i++)
        letters[i] = invocation_argument(inv, i);
    struct config *cfg CLEANUP(config_drop) =
        session_config(inv, CONFIG_NEEDS_POSTGRES | CONFIG_NEEDS_KAFKA);
    if (cfg == NULL) {
        drill_cannot("the configuration cannot be used");
        return EXIT_CANNOT_RUN;
    }
    invocation_each(inv, "set", keep, &sets);
    struct drill_options options = {
        .cfg = cfg,
        .config_file = invocation_value(inv, "config"),
        .sets = sets.values,
        .n_sets = sets.n,
        .letters = letters,
        .n_letters = n,
        .report = invocation_value(inv, "report"),
        .prefix = invocation_value(inv, "prefix"),
        .commands = invocation_value(inv, "commands"),
        .keep = invocation_flag(inv, "keep"),
        .longer = invocation_flag(inv, "long"),
    };
    return drill_run(&options);
}
