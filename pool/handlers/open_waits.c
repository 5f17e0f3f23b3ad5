/* The sleeps and signal waits in a decision's journal; see open_waits_int.h. */
#include "pool/handlers/open_waits_int.h"

#define LAST_DEADLINE_MS INT64_C(253402300799000) /* the end of the year 9999 */

struct span open_waits_changes(const struct session *s, const struct json_value *journal,
                               struct arena *arena)
{
    if (s->config == NULL || s->config->kind != HANDLER_WORKER)
        return SPAN_NULL;
    struct json_builder *b = NULL;
    struct json_node *changes = NULL;
    for (struct json_iter it = json_iter(journal); json_next(&it);) {
        struct span kind = json_text(json_get(it.value, "kind"));
        if (!span_eq_text(kind, "signal") && !span_eq_text(kind, "sleep"))
            continue;
        struct span type = json_text(json_get(it.value, "type"));
        struct span name = json_text(json_get(it.value, "name"));
        bool done = span_eq_text(type, "done");
        if (span_is_null(name) || (!done && !span_eq_text(type, "start")))
            continue;
        if (b == NULL) {
            b = json_builder_new(arena);
            changes = json_new_array(b);
        }
        struct json_node *change = json_new_object(b);
        int64_t until_ms = 0;
        json_put_text(b, change, "action", name);
        if (done)
            json_put_bool(b, change, "done", true);
        else if (json_integer(json_get(it.value, "value"), &until_ms) &&
                 until_ms <= LAST_DEADLINE_MS)
            json_put_integer(b, change, "until", until_ms > 0 ? until_ms : 0);
        json_push(b, changes, change);
    }
    return b != NULL ? json_build(b, changes) : SPAN_NULL;
}
