/* The topics that carry cancel, retry and signal records, and the tenants that own topics. */
#include <string.h>

#include "config/config_int.h"

#define TOPIC_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-"

enum { MAX_TOPICS = 100 };

static struct span trimmed(struct span s)
{
    while (s.n > 0 && (s.p[0] == ' ' || s.p[0] == '\t'))
        s = (struct span){s.p + 1, s.n - 1};
    while (s.n > 0 && (s.p[s.n - 1] == ' ' || s.p[s.n - 1] == '\t'))
        s.n--;
    return s;
}

bool config_next_pair(const char **list, struct span *ret_name, struct span *ret_value)
{
    struct span item;
    if (!config_next_item(list, &item))
        return false;
    const char *equals = memchr(item.p, '=', item.n);
    size_t n = equals != NULL ? (size_t)(equals - item.p) : item.n;
    *ret_name = trimmed((struct span){item.p, n});
    *ret_value = equals != NULL ? trimmed((struct span){equals + 1, item.n - n - 1}) : SPAN_NULL;
    return true;
}

struct span config_pair_value(const char *list, struct span name)
{
    struct span found;
    struct span value;
    while (config_next_pair(&list, &found, &value))
        if (span_eq(found, name) && !span_is_null(value))
            return value;
    return SPAN_NULL;
}

bool config_topic_takes_controls(const struct config *cfg, struct span topic)
{
    return cfg->ingest.control_topic[0] == '\0' || span_eq_text(topic, cfg->ingest.control_topic) ||
           config_lists_topic(cfg->ingest.control_tenants, topic);
}

bool config_topic_takes_tasks(const struct config *cfg, struct span topic)
{
    return !span_eq_text(topic, cfg->ingest.control_topic) &&
           (!config_lists_topic(cfg->ingest.control_tenants, topic) ||
            config_lists_topic(cfg->ingest.tenants, topic));
}

static bool is_word(struct span text, const char *characters, size_t max)
{
    return text.n > 0 && text.n <= max && strspn(text.p, characters) >= text.n;
}

static const char *problem_of(struct loading *l, struct span topic, struct span tenant)
{
    const struct config *cfg = l->cfg;
    if (!is_word(topic, TOPIC_CHARACTERS, 249) || !is_word(tenant, TOPIC_CHARACTERS ":", 64))
        return "must be a topic followed by = and a tenant";
    struct span owner = config_pair_value(cfg->ingest.tenants, topic);
    if (!span_eq(tenant, config_pair_value(cfg->ingest.control_tenants, topic)) ||
        (!span_is_null(owner) && !span_eq(tenant, owner)))
        return "already belongs to another tenant";
    if (span_is_null(owner) &&
        span_eq_text(topic, arena_printf(l->arena, "%stasks", cfg->topics.prefix)))
        return "would no longer take tasks; bind it in ingest.tenants too";
    return NULL;
}

void config_check_control_topics(struct loading *l)
{
    const char *place = config_place(l->cfg, "ingest", "control_tenants");
    const char *list = l->cfg->ingest.control_tenants;
    struct span topic;
    struct span tenant;
    for (size_t n = 0; config_next_pair(&list, &topic, &tenant); n++) {
        if (n == MAX_TOPICS) {
            config_error(l, place, "ingest.control_tenants has more than %d topics", MAX_TOPICS);
            return;
        }
        const char *problem = problem_of(l, topic, tenant);
        if (problem != NULL)
            config_error(l, place, "ingest.control_tenants: \"%.*s\" %s", SPAN_ARG(topic), problem);
    }
}
