/* ingest.dedup_topics: the topics whose submissions are deduplicated by task_id. */
#include <string.h>

#include "config/config_int.h"

/* Returns the next topic of "a, b" or "a=tenant, b=tenant"; an empty span at the end. */
static struct span next_topic(const char **at)
{
    *at += strspn(*at, ", \t");
    struct span topic = {*at, strcspn(*at, "=,")};
    while (topic.n > 0 && (topic.p[topic.n - 1] == ' ' || topic.p[topic.n - 1] == '\t'))
        topic.n--;
    *at += strcspn(*at, ",");
    return topic;
}

bool config_lists_topic(const char *list, struct span topic)
{
    for (struct span name = next_topic(&list); name.n > 0; name = next_topic(&list))
        if (span_eq(name, topic))
            return true;
    return false;
}

bool config_dedups_topic(const struct config *cfg, struct span topic)
{
    return config_lists_topic(cfg->ingest.dedup_topics, topic);
}

/* A misspelled topic would silently leave deduplication off. */
void config_check_dedup(struct loading *l)
{
    const char *list = l->cfg->ingest.dedup_topics;
    const char *tasks = arena_printf(l->arena, "%stasks", l->cfg->topics.prefix);
    if (strchr(list, '=') != NULL)
        config_error(l, "ingest", "dedup_topics takes topic names separated by commas");
    for (struct span name = next_topic(&list); name.n > 0; name = next_topic(&list))
        if (!span_eq_text(name, tasks) && !config_lists_topic(l->cfg->ingest.tenants, name))
            config_error(l, "ingest",
                         "dedup_topics: \"%.*s\" is neither %s nor a topic in ingest.tenants",
                         SPAN_ARG(name), tasks);
}
