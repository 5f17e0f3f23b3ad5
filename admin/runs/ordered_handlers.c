// Reads which handlers are ordered or debounced. Only the database knows that of an SDK's task.
#include "admin/runs/ordered_handlers_int.h"

#include "admin/admin_int.h"
#include "fence/fence.h"

static void read_declarations(struct admin *a, struct ordered_handlers *cache)
{
    struct fence_known *known = NULL;
    size_t n = 0;
    cache->read = true;
    if (a->cfg->postgres.dsn[0] == '\0')
        return;
    // One attempt: a submission needs only Kafka, and must not wait out a database outage.
    cache->failed = (a->lane == NULL && fence_open(a->cfg, "submit", 0, &a->lane) != OUTCOME_OK) ||
                    fence_connect(a->lane, 0) != OUTCOME_OK ||
                    fence_known(a->lane, SPAN_LIT("handler"), a->arena, &known, &n) != OUTCOME_OK;
    if (cache->failed)
        return;
    cache->declared = arena_array(a->arena, n + 1, sizeof *cache->declared);
    for (size_t i = 0; i < n; i++) {
        const struct json_value *declaration = NULL;
        struct json_error error;
        if (!json_parse(known[i].declaration.text, NULL, a->arena, &declaration, &error))
            continue;
        const struct json_value *flow = json_get(declaration, "flow");
        struct span key_by = json_text(json_get(flow, "key_by"));
        cache->declared[cache->n++] =
            (struct handler_order){.handler = known[i].name,
                                   .keeps_order = json_bool(json_get(flow, "ordered")) ||
                                                  json_get(flow, "debounce_ms") != NULL,
                                   .key_by = key_by.n > 0 ? key_by.p : ""};
    }
}

struct handler_order admin_handler_order(struct admin *a, struct ordered_handlers *cache,
                                         struct span handler)
{
    const struct config_handler *h = config_handler(a->cfg, handler.p);
    if (h != NULL && (h->kind != HANDLER_WORKER || config_keeps_order(h)))
        return (struct handler_order){span_of(h->name), config_keeps_order(h), h->key_by};
    if (!cache->read)
        read_declarations(a, cache);
    for (size_t i = 0; i < cache->n; i++)
        if (span_eq(cache->declared[i].handler, handler))
            return cache->declared[i];
    return (struct handler_order){.key_by = ""};
}
