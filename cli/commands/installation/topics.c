// holdfast topics …: the topics of an installation.
#include <string.h>

#include "admin/installation/user_topics.h"
#include "broker/routes.h"
#include "cli/commands.h"
#include "cli/session.h"
#include "fence/calls/failover.h"
#include "pool/ingest/ingest.h"

enum { ADMIN_MS = 30000 };

// The number of relay shards is the database's; --shards stands in where it cannot be asked. -1:
// printed.
static long shards_of(const struct invocation *inv, const struct config *cfg)
{
    long shards = 0;
    if (!invocation_integer(inv, "shards", 1, 256, &shards))
        return -1;
    if (shards > 0)
        return shards;
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    if (!config_has(cfg, CONFIG_NEEDS_POSTGRES, &errors)) {
        say_usage(inv, "the number of shards is unknown: pass --shards or set postgres.dsn");
        return -1;
    }
    struct admin a CLEANUP(admin_close) = {.cfg = cfg, .arena = arena_new(), .any_server = true};
    const struct server_row *server = admin_server_facts(&a);
    if (server == NULL)
        say_error(a.failure.fix, "%s", a.failure.error);
    return server != NULL ? server->shards : -1;
}

static int report(const struct invocation *inv, const struct broker_topic *topics,
                  const struct broker_topic_state *states, size_t n)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *root = json_new_object(b), *list = json_new_array(b);
    bool json = invocation_flag(inv, "json"), all = true;
    for (size_t i = 0; i < n; i++) {
        const struct broker_topic_state *s = &states[i];
        all = all && s->ok;
        if (json) {
            struct json_node *o = json_new_object(b);
            json_put_text(b, o, "topic", span_of(topics[i].name));
            json_put_bool(b, o, "exists", s->exists);
            json_put_bool(b, o, "created", s->created);
            json_put_bool(b, o, "ok", s->ok);
            json_put_integer(b, o, "partitions", s->partitions);
            json_put_integer(b, o, "replication", s->replication);
            json_put_integer(b, o, "min_insync", s->min_insync);
            json_put_text(b, o, "detail", span_of(s->detail));
            json_push(b, list, o);
            continue;
        }
        printf("%-8s %-32s %3d partitions, replication %d, min.insync %d\n",
               !s->exists   ? "MISSING"
               : !s->ok     ? "WRONG"
               : s->created ? "made"
                            : "ok",
               topics[i].name, s->partitions, s->replication, s->min_insync);
        if (s->detail[0] != '\0')
            printf("         %s\n", s->detail);
    }
    if (json) {
        json_put_bool(b, root, "ok", all);
        json_put_node(b, root, "topics", list);
        session_print_json(b, root);
    }
    return all ? EXIT_HOLDS : EXIT_HOLDS_NOT;
}

// Appends the tenants' topics that are missing. One whose name lacks the prefix belongs to its user,
// who may be about to create it.
static size_t add_tenant_topics(struct broker *broker, const struct config *cfg,
                                struct broker_topic *wanted, size_t n, struct arena *arena)
{
    size_t users_n = 0;
    const struct user_topic *users = user_topics_check(broker, cfg, arena, &users_n);
    for (const struct user_topic *t = users; t < users + users_n; t++) {
        struct span name = span_of(t->topic.name);
        if (t->is_described && !t->state.exists && !span_is_null(tenant_of(cfg, name)) &&
            span_starts_with(name, span_of(cfg->topics.prefix))) {
            wanted[n] = wanted[BROKER_TASKS];
            memcpy(wanted[n++].name, t->topic.name, sizeof t->topic.name);
        }
    }
    return n;
}

static int topics(const struct invocation *inv, bool apply)
{
    struct config *cfg CLEANUP(config_drop) = session_config(inv, CONFIG_NEEDS_KAFKA);
    if (cfg == NULL)
        return EXIT_CANNOT_RUN;
    long shards = shards_of(inv, cfg);
    if (shards < 0)
        return EXIT_CANNOT_RUN;
    struct broker *broker CLEANUP(session_broker_drop) = session_broker(cfg, NULL);
    if (broker == NULL)
        return EXIT_CANNOT_RUN;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    size_t room = BROKER_TOPICS_MAX + INGEST_TOPICS_MAX + CONFIG_ROUTES_MAX;
    struct broker_topic *wanted = arena_array(arena, room, sizeof *wanted);
    struct broker_topic_state *states = arena_array(arena, room, sizeof *states);
    struct broker_error error;
    size_t n = broker_configured_topics(cfg, (int32_t)shards, false, wanted);
    if (apply && (cfg->ingest.tenants[0] != '\0' || cfg->ingest.control_tenants[0] != '\0'))
        n = add_tenant_topics(broker, cfg, wanted, n, arena);
    enum broker_result result =
        apply ? broker_topics_apply(broker, wanted, n,
                                    (int)cfg->topics.replication_factor, ADMIN_MS, states, &error)
              : broker_topics_check(broker, wanted, n, ADMIN_MS, states, &error);
    if (result != BROKER_OK) {
        const char *fix = "check kafka.bootstrap.servers and the user's ACLs: holdfast doctor";
        say_error(error.has_fix ? NULL : fix, "Kafka: %s", error.text);
        return EXIT_CANNOT_RUN;
    }
    // A deployment may apply its topics before the user's own ones exist.
    size_t users_n = 0;
    const struct user_topic *users = apply ? NULL : user_topics_check(broker, cfg, arena, &users_n);
    for (size_t i = 0; i < users_n; i++) {
        if (users[i].is_described) {
            wanted[n] = users[i].topic;
            states[n++] = users[i].state;
        } else {
            say_error(NULL, "warning: topic %s was not checked: %s", users[i].topic.name,
                    users[i].state.detail);
        }
    }
    return report(inv, wanted, states, n);
}

int command_topics_apply(struct invocation *inv)
{
    return topics(inv, true);
}

int command_topics_check(struct invocation *inv)
{
    return topics(inv, false);
}
