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
    cache->names = arena_array(a->arena, n + 1, sizeof *cache->names);
    for (size_t i = 0; i < n; i++) {
        const struct json_value *declaration = NULL;
        struct json_error error;
        if (!json_parse(known[i].declaration.text, NULL, a->arena, &declaration, &error))
            continue;
        const struct json_value *flow = json_get(declaration, "flow");
        if (json_bool(json_get(flow, "ordered")) || json_get(flow, "debounce_ms") != NULL)
            cache->names[cache->n++] = known[i].name;
    }
}

bool admin_keeps_order(struct admin *a, struct ordered_handlers *cache, struct span handler)
{
    const struct config_handler *h = config_handler(a->cfg, handler.p);
    if (h != NULL && (h->kind != HANDLER_WORKER || config_keeps_order(h)))
        return config_keeps_order(h);
    if (!cache->read)
        read_declarations(a, cache);
    for (size_t i = 0; i < cache->n; i++)
        if (span_eq(cache->names[i], handler))
            return true;
    return false;
}
