// Copies the options of a retry, cancellation or rollback from the command line into its request.
#include "cli/commands/runs/retry_options.h"

struct list {
    struct json_builder *b;
    struct json_node *items;
};

static void add_item(const char *value, void *opaque)
{
    const struct list *list = opaque;
    json_push(list->b, list->items, json_new_text(list->b, span_of(value)));
}

void put_retry_options(const struct invocation *inv, struct json_builder *b,
                       struct json_node *request)
{
    static const char *const flags[][2] = {{"resume", "resume"},
                                           {"fresh", "fresh"},
                                           {"split", "split"},
                                           {"keep", "keep"},
                                           {"no-undo", "no_undo"},
                                           {"allow-superseded", "allow_superseded"},
                                           {"allow-after-hook", "allow_after_hook"},
                                           {"allow-succeeded", "allow_succeeded"},
                                           {"allow-unsettled", "allow_unsettled"}};
    static const char *const lists[] = {"reuse", "undo", "leave"};
    for (size_t i = 0; i < COUNT_OF(flags); i++)
        if (invocation_flag(inv, flags[i][0]))
            json_put_bool(b, request, flags[i][1], true);
    if (invocation_value(inv, "from") != NULL)
        json_put_text(b, request, "from", span_of(invocation_value(inv, "from")));
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        if (invocation_value(inv, lists[i]) == NULL)
            continue;
        struct list list = {b, json_new_array(b)};
        invocation_each(inv, lists[i], add_item, &list);
        json_put_node(b, request, lists[i], list.items);
    }
}
