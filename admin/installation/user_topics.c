// Lists and checks the user's own topics; see user_topics.h.
#include "admin/installation/user_topics.h"

#include <stdio.h>

#include "pool/ingest/ingest.h"

enum { KAFKA_MS = 10000 };

static struct user_topic check(struct broker *broker, const char *name, struct broker_topic kind)
{
    struct user_topic t = {.topic = kind};
    struct broker_error error = {.text = ""};
    t.topic.partitions = 1;
    (void)snprintf(t.topic.name, sizeof t.topic.name, "%s", name);
    t.is_described =
        broker_topics_check(broker, &t.topic, 1, KAFKA_MS, &t.state, &error) == BROKER_OK;
    if (!t.is_described)
        (void)snprintf(t.state.detail, sizeof t.state.detail, "%.255s", error.text);
    else if (!t.state.exists)
        (void)snprintf(t.state.detail, sizeof t.state.detail,
                       "missing, or this login may not describe it; holdfast creates only a "
                       "tenant's topic whose name starts with topics.prefix");
    return t;
}

struct user_topic *user_topics_check(struct broker *broker, const struct config *cfg,
                                     struct arena *arena, size_t *ret_n)
{
    const char *inputs[INGEST_TOPICS_MAX];
    struct config_route routes[CONFIG_ROUTES_MAX];
    size_t inputs_n = ingest_topics(cfg, inputs, arena), routes_n = config_routes(cfg, routes);
    struct user_topic *all = arena_array(arena, inputs_n + routes_n, sizeof *all);
    size_t n = 0;
    for (size_t i = 1; i < inputs_n; i++) { // the first is holdfast's tasks topic
        bool is_source = config_first_source(cfg, span_of(inputs[i])) != NULL;
        all[n++] = check(broker, inputs[i],
                         (struct broker_topic){.only_copy = true, .may_compact = is_source});
    }
    for (size_t i = 0; i < routes_n; i++)
        if (routes[i].selector[0] == '\0')
            all[n++] = check(broker, routes[i].topic, (struct broker_topic){.may_compact = true});
    *ret_n = n;
    return all;
}
