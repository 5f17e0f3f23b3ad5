// holdfast event list
#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/session.h"

enum { LIST_LIMIT = 50, LIST_LIMIT_MAX = 1000 };

static void print_event(const struct json_value *event, bool kept)
{
    printf("%s  key %s, tenant %s, received %.19s, %s %.19s%s, from %s\n",
           field_text(event, "name"), field_text(event, "key"), field_text(event, "tenant_id"),
           field_text(event, "received_at"), kept ? "kept until" : "expired",
           field_text(event, "expires_at"),
           json_bool(json_get(event, "claimed")) ? ", delivered" : "", field_text(event, "source"));
}

int command_event_list(struct invocation *inv)
{
    static const char *const filters[] = {"tenant", "name", "key", "cursor"};
    struct admin a CLEANUP(admin_close) = {0};
    long limit = LIST_LIMIT;
    if (!invocation_integer(inv, "limit", 1, LIST_LIMIT_MAX, &limit) ||
        !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    bool kept = invocation_flag(inv, "kept");
    bool json = invocation_flag(inv, "json");
    struct json_builder *b = json_builder_new(a.arena);
    struct json_node *query = json_new_object(b);
    json_put_integer(b, query, "limit", limit);
    json_put_bool(b, query, "kept", kept);
    for (size_t i = 0; i < COUNT_OF(filters); i++)
        json_put_text(b, query, filters[i], span_of(invocation_value(inv, filters[i])));
    struct admin_reply reply = admin_events(&a, json_seal(b, query));
    if (reply.error != NULL)
        return session_finish(inv, reply, NULL);
    const struct json_value *items = json_get(reply.value, "items");
    for (struct json_iter it = json_iter(items); json_next(&it);) {
        if (json)
            session_print_item(NULL, it.value, SPAN_NULL);
        else
            print_event(it.value, kept);
    }
    if (json_count(items) == 0 && !json)
        puts(kept ? "no such event is kept" : "no such event has expired unclaimed");
    if (*field_text(reply.value, "next_cursor") != '\0')
        say_error(NULL, "note: there are more; continue with --cursor %s",
                  field_text(reply.value, "next_cursor"));
    return EXIT_HOLDS;
}
