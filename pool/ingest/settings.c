#include "pool/ingest/settings_int.h"

#include "pool/names_int.h"

static void put_handler(const struct config_handler *h, struct json_builder *b,
                        struct json_node *settings, struct arena *arena)
{
    json_put_text(b, settings, arena_printf(arena, "handler.%s.mask", h->name), span_of(h->mask));
    if (config_handler_undeclared(h))
        return;
    json_put_text(b, settings, arena_printf(arena, "handler.%s limits", h->name),
                  span_of(arena_printf(arena, "%lld %lld %lld %lld", (long long)h->max_concurrency,
                                       (long long)h->rate_limit, (long long)h->rate_period_ms,
                                       (long long)h->rate_burst)));
    json_put_node(b, settings, arena_printf(arena, "handler.%s flow control", h->name),
                  flow_declaration(h, b));
}

static void put_tool(const struct config_tool *t, struct json_builder *b,
                     struct json_node *settings, struct arena *arena)
{
    json_put_text(b, settings, arena_printf(arena, "tool.%s.mask", t->name), span_of(t->mask));
    if (config_tool_undeclared(t))
        return;
    json_put_text(
        b, settings, arena_printf(arena, "tool.%s limits", t->name),
        span_of(arena_printf(arena, "%lld %lld %lld", (long long)t->rate_per_s,
                             (long long)t->rate_burst, (long long)t->max_in_flight_total)));
    if (t->key_by[0] != '\0' || t->key_rate_limit > 0)
        json_put_text(b, settings, arena_printf(arena, "tool.%s limits by key", t->name),
                      span_of(arena_printf(
                          arena, "%s %lld %lld %lld", t->key_by, (long long)t->key_rate_limit,
                          (long long)t->key_rate_period_ms, (long long)t->key_rate_burst)));
    if (t->budget > 0)
        json_put_text(b, settings, arena_printf(arena, "tool.%s budget", t->name),
                      span_of(arena_printf(arena, "%lld %s %lld", (long long)t->budget,
                                           t->budget_of, (long long)t->budget_period_ms)));
}

struct json_node *shared_settings(const struct config *cfg, struct json_builder *b,
                                  struct arena *arena)
{
    struct json_node *settings = json_new_object(b), *keys = json_new_object(b);
    if (cfg->ingest.enabled) {
        json_put_text(b, settings, "ingest.dedup_topics", span_of(cfg->ingest.dedup_topics));
        json_put_text(b, settings, "ingest.tenants", span_of(cfg->ingest.tenants));
        json_put_text(b, settings, "ingest.control_topic", span_of(cfg->ingest.control_topic));
        json_put_text(b, settings, "ingest.control_tenants", span_of(cfg->ingest.control_tenants));
    }
    json_put_text(b, settings, "results.include", span_of(cfg->results.include));
    json_put_text(b, settings, "privacy.mask", span_of(cfg->privacy.mask));
    json_put_text(b, settings, "encryption.write_key", span_of(cfg->encryption.write_key));
    for (size_t i = 0; i < cfg->n_keys; i++) /* an object, so that their order does not matter */
        json_put_bool(b, keys, cfg->keys[i].name, true);
    json_put_node(b, settings, "keys", keys);
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (!config_is_call_handler(&cfg->handlers[i])) /* it has no settings */
            put_handler(&cfg->handlers[i], b, settings, arena);
    for (size_t i = 0; i < cfg->n_tools; i++)
        put_tool(&cfg->tools[i], b, settings, arena);
    return settings;
}
