/* Finds the settings that need a connected worker to declare a name. */
#include "pool/expectations_int.h"

static struct json_node *expectation(struct json_builder *b, const char *kind, const char *name,
                                     struct span setting)
{
    struct json_node *e = json_new_object(b);
    json_put_text(b, e, "kind", span_of(kind));
    json_put_text(b, e, "name", span_of(name));
    json_put_text(b, e, "setting", setting);
    return e;
}

static struct json_node *section(struct json_builder *b, const char *kind, const char *name,
                                 const char *service, bool protects)
{
    struct text setting CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&setting, "[%s.%s]", kind, name);
    struct json_node *e = expectation(b, kind, name, text_span(&setting));
    json_put_bool(b, e, "protects", protects);
    if (service[0] != '\0')
        json_put_text(b, e, "service", span_of(service));
    return e;
}

static void add_undo_tools(const struct config *cfg, const struct config_tool *t,
                           struct json_builder *b, struct json_node *list)
{
    const char *const options[][2] = {{"compensate_tool", t->compensate_tool},
                                      {"remote_cancel_tool", t->remote_cancel_tool}};
    for (size_t i = 0; i < COUNT_OF(options); i++) {
        if (options[i][1][0] == '\0' || config_tool(cfg, options[i][1]) != NULL)
            continue;
        struct text setting CLEANUP(text_free) = TEXT_EMPTY;
        text_addf(&setting, "tool.%s.%s", t->name, options[i][0]);
        json_push(b, list, expectation(b, "tool", options[i][1], text_span(&setting)));
    }
}

struct json_node *expectations_describe(const struct pool *p, struct json_builder *b)
{
    struct json_node *list = json_new_array(b);
    for (size_t i = 0; i < p->cfg->n_handlers; i++) {
        const struct config_handler *h = &p->cfg->handlers[i];
        if (config_handler_undeclared(h))
            json_push(b, list, section(b, "handler", h->name, h->service, h->masks.n > 0));
    }
    for (size_t i = 0; i < p->cfg->n_tools; i++) {
        const struct config_tool *t = &p->cfg->tools[i];
        bool protects =
            t->masks.n > 0 || t->approval == APPROVAL_REQUIRED || config_tool_has_budget(t);
        if (config_tool_undeclared(t))
            json_push(b, list, section(b, "tool", t->name, t->service, protects));
    }
    for (const struct lease_group *g = capacity_groups(p->capacity); g != NULL; g = g->next) {
        bool live = g->build == NULL || g->build->state == BUILD_LIVE;
        for (size_t i = 0; live && i < g->cfg->n_tools; i++)
            add_undo_tools(g->cfg, &g->cfg->tools[i], b, list);
    }
    return list;
}

bool expectations_are_met(const struct pool *p, const struct worker_build *build,
                          struct text *ret_refusal)
{
    const char *service = build->service[0] != '\0' ? build->service : build->section->name;
    const char *kind = NULL, *name = NULL;
    for (size_t i = 0; i < p->cfg->n_handlers; i++) {
        const struct config_handler *h = &p->cfg->handlers[i];
        if (config_handler_undeclared(h) && strcmp(h->service, service) == 0 &&
            config_handler(&build->cfg, h->name) == NULL) {
            kind = "handler";
            name = h->name;
        }
    }
    for (size_t i = 0; i < p->cfg->n_tools; i++) {
        const struct config_tool *t = &p->cfg->tools[i];
        if (config_tool_undeclared(t) && strcmp(t->service, service) == 0 &&
            config_tool(&build->cfg, t->name) == NULL) {
            kind = "tool";
            name = t->name;
        }
    }
    if (name != NULL)
        text_addf(ret_refusal,
                  "of service %s does not declare %s, although [%s.%s] names that service; "
                  "restore the name, or change the section first",
                  service, name, kind, name);
    return name == NULL;
}
