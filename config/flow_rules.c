/* Validation of a handler's flow control options. */
#include <string.h>

#include "config/config_int.h"

enum { KEY_BY_MAX_BYTES = 500 };

bool config_keeps_order(const struct config_handler *h)
{
    return h->ordered || h->stop_on_failure || h->entity || h->debounce_ms > 0;
}

bool config_has_flow_control(const struct config_handler *h)
{
    return config_keeps_order(h) || h->key_concurrency > 0 || h->key_rate_limit > 0 ||
           h->batch_size > 0;
}

static bool worker_declares(const struct loading *l, const char *section, const char *option)
{
    struct name_index declared = name_index_find(l->declared_sections, section);
    for (size_t i = 0; i < declared.n; i++)
        if (strcmp(l->declarations[declared.entries[i].position].name, option) == 0)
            return true;
    return false;
}

void config_check_flow(struct loading *l, const char *section, const struct config_handler *h)
{
    if (config_handler_undeclared(h))
        return; /* the code may declare the other options */
    bool keyed = h->key_by[0] != '\0';
    const struct {
        bool wrong;
        const char *option, *problem;
    } rules[] = {
        {keyed && !config_is_selector(h->key_by), "key_by", CONFIG_SELECTOR_HELP},
        {span_of(h->key_by).n > KEY_BY_MAX_BYTES, "key_by", "is longer than 500 bytes"},
        {keyed && !config_has_flow_control(h), "key_by",
         "has no effect without ordered, key_concurrency, key_rate_limit, debounce_ms or "
         "batch_size"},
        {h->key_concurrency > 0 && config_keeps_order(h), "key_concurrency",
         "cannot be combined with ordered, stop_on_failure, entity or debounce_ms, which execute "
         "one run of a key at a time"},
        {h->key_rate_limit == 0 && h->key_rate_burst > 0, "key_rate_burst", "needs key_rate_limit"},
        {h->key_rate_limit == 0 && h->key_rate_period_ms != 1000, "key_rate_period_ms",
         "needs key_rate_limit"},
        {h->debounce_ms > 0 && !keyed && !h->ordered, "debounce_ms",
         "would merge all tasks of a tenant; set key_by to the field that they share, or set "
         "ordered = true if all of them share one key"},
        {h->debounce_ms == 0 && h->debounce_max_ms > 0, "debounce_max_ms", "needs debounce_ms"},
        {h->debounce_max_ms > 0 && h->debounce_max_ms < h->debounce_ms, "debounce_max_ms",
         "must not be less than debounce_ms"},
        {h->batch_size == 0 && h->batch_wait_ms != 1000, "batch_wait_ms", "needs batch_size"},
        {h->batch_size > 0 && h->debounce_ms > 0, "batch_size",
         "cannot be combined with debounce_ms"},
        {h->batch_size > 0 && h->kind == HANDLER_PLAN, "batch_size",
         "cannot be used with kind = plan, because each input is a plan of its own"},
        {h->batch_size > 0 && h->kind == HANDLER_WORKER &&
             !worker_declares(l, section, "batch_size"),
         "batch_size", "needs a task that its code registers as a batch"},
        {h->entity && !keyed, "entity", "needs key_by"},
        {h->entity && (h->batch_size > 0 || h->debounce_ms > 0 || h->kind == HANDLER_PLAN),
         "entity", "cannot be combined with batch_size, debounce_ms or kind = plan"},
        {h->kind == HANDLER_WORKER && h->entity != worker_declares(l, section, "entity"), "entity",
         "is set by the code that registers the task"},
    };
    for (size_t i = 0; i < COUNT_OF(rules); i++)
        if (rules[i].wrong)
            config_error(l, config_place(l->cfg, section, rules[i].option), "%s.%s %s", section,
                         rules[i].option, rules[i].problem);
}
