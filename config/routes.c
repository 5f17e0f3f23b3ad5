/* Routes: the topics besides the results topic that the relay writes to. */
#include <stdio.h>
#include <string.h>

#include "config/config_int.h"

#define SEPARATORS ", \t"

static const char topic_characters[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";

static struct span next_name(const char **at)
{
    *at += strspn(*at, SEPARATORS);
    struct span name = {*at, strcspn(*at, SEPARATORS)};
    *at += name.n;
    return name;
}

/* Counts the routes that do not fit, too. `kind` is NULL for publish.topics. */
static size_t add_routes(const struct config *cfg, const char *list, const char *kind,
                         struct config_route *routes, size_t n)
{
    const size_t first = n;
    for (struct span name = next_name(&list); name.n > 0; name = next_name(&list)) {
        struct config_route route = {.selector = ""};
        if (kind == NULL) {
            (void)snprintf(route.topic, sizeof route.topic, "%.*s", SPAN_ARG(name));
        } else {
            (void)snprintf(route.topic, sizeof route.topic, "%sresults.%s.%.*s", cfg->topics.prefix,
                           kind, SPAN_ARG(name));
            (void)snprintf(route.selector, sizeof route.selector, "%s:%.*s", kind, SPAN_ARG(name));
        }
        bool repeated = false;
        for (size_t i = first; i < n && i < CONFIG_ROUTES_MAX; i++)
            repeated = repeated || strcmp(routes[i].topic, route.topic) == 0;
        if (!repeated && n < CONFIG_ROUTES_MAX)
            routes[n] = route;
        n += !repeated;
    }
    return n;
}

static size_t all_routes(const struct config *cfg, struct config_route *routes)
{
    size_t n = add_routes(cfg, cfg->publish.topics, NULL, routes, 0);
    n = add_routes(cfg, cfg->results.tenant_topics, "tenant", routes, n);
    return add_routes(cfg, cfg->results.handler_topics, "handler", routes, n);
}

size_t config_routes(const struct config *cfg, struct config_route ret[CONFIG_ROUTES_MAX])
{
    size_t n = all_routes(cfg, ret);
    return n < CONFIG_ROUTES_MAX ? n : CONFIG_ROUTES_MAX;
}

bool config_publishes_to(const struct config *cfg, struct span topic)
{
    const char *list = cfg->publish.topics;
    for (struct span name = next_name(&list); name.n > 0; name = next_name(&list))
        if (span_eq(name, topic))
            return true;
    return false;
}

static bool is_reserved(const struct config *cfg, const char *topic)
{
    static const char *const own[] = {"tasks", "intents",      "wakeups",    "results",
                                      "relay", "dead-letters", "completions"};
    size_t prefix_n = strlen(cfg->topics.prefix);
    if (strncmp(topic, cfg->topics.prefix, prefix_n) != 0)
        return false;
    for (size_t i = 0; i < COUNT_OF(own); i++)
        if (strcmp(topic + prefix_n, own[i]) == 0)
            return true;
    return strncmp(topic + prefix_n, "results.", 8) == 0 ||
           strncmp(topic + prefix_n, "relay.", 6) == 0;
}

void config_check_routes(struct loading *l)
{
    const struct config *cfg = l->cfg;
    struct config_route routes[CONFIG_ROUTES_MAX];
    size_t n = all_routes(cfg, routes);
    if (n > CONFIG_ROUTES_MAX) {
        config_error(l, "publish",
                     "topics, results.tenant_topics and results.handler_topics name %zu topics; "
                     "the limit is %d",
                     n, CONFIG_ROUTES_MAX);
        return;
    }
    /* The name of the route's state topic must fit as well. */
    size_t longest = CONFIG_TOPIC_SIZE - 1 - strlen("relay.");
    longest -= strlen(cfg->topics.prefix) < longest ? strlen(cfg->topics.prefix) : longest;
    for (size_t i = 0; i < n; i++) {
        const char *topic = routes[i].topic;
        const char *section = routes[i].selector[0] == '\0' ? "publish" : "results";
        if (topic[strspn(topic, topic_characters)] != '\0' || strcmp(topic, ".") == 0 ||
            strcmp(topic, "..") == 0)
            config_error(l, section, "\"%s\" is not a valid Kafka topic name", topic);
        else if (strlen(topic) > longest)
            config_error(l, section, "the topic name \"%s\" exceeds %zu characters", topic,
                         longest);
        else if (routes[i].selector[0] == '\0' && is_reserved(cfg, topic))
            config_error(l, section, "\"%s\" is reserved for holdfast's own records", topic);
    }
}
