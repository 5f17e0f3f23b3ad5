#include "pool/handlers/handler_int.h"

static const struct handler_kind *const kinds[] = {
    [HANDLER_PLAN] = &plan_handler_kind,       [HANDLER_EXEC] = &exec_handler_kind,
    [HANDLER_HTTP] = &http_handler_kind,       [HANDLER_PLUGIN] = &plugin_handler_kind,
    [HANDLER_COMMAND] = &command_handler_kind, [HANDLER_WORKER] = &worker_handler_kind,
};

const struct handler_kind *handler_kind_of(const struct config_handler *config)
{
    CHECK((size_t)config->kind < COUNT_OF(kinds));
    return kinds[config->kind];
}

enum outcome handlers_open(struct pool *p)
{
    enum outcome o = OUTCOME_OK;
    for (size_t i = 0; i < COUNT_OF(kinds) && o == OUTCOME_OK; i++)
        if (kinds[i]->open != NULL)
            o = kinds[i]->open(p);
    return o;
}

void handlers_nudge(struct pool *p)
{
    if (p->live != NULL)
        live_nudge(p->live);
    for (size_t i = 0; i < COUNT_OF(kinds); i++)
        if (kinds[i]->nudge != NULL)
            kinds[i]->nudge(p);
}

void handlers_close(struct pool *p)
{
    for (size_t i = 0; i < COUNT_OF(kinds); i++)
        if (kinds[i]->close != NULL)
            kinds[i]->close(p);
}
