// holdfast failover kafka: accepts another Kafka cluster or topic prefix.
#include <stdio.h>

#include "admin/failover/recover.h"
#include "admin/query_int.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/takeover.h"

enum { KAFKA_MS = 15000, POSTGRES_MS = 5000 };

static struct admin_reply kafka_failed(struct admin *a, const struct broker_error *error)
{
    return admin_fail(a, OUTCOME_KAFKA_ERROR, "check kafka.bootstrap.servers: holdfast doctor",
                      "Kafka: %s", error->text);
}

// Stored records are recognised by their timestamps, so the mirror must have kept them.
static bool check_timestamps(struct admin *a)
{
    const char *names[INGEST_TOPICS_MAX];
    size_t n = ingest_topics(a->cfg, names, a->arena);
    for (size_t i = 0; i < n; i++) {
        struct broker_topic topic = {.partitions = 1};
        struct broker_topic_state state;
        struct broker_error error = {.text = ""};
        (void)snprintf(topic.name, sizeof topic.name, "%s", names[i]);
        if (broker_topics_check(a->broker, &topic, 1, KAFKA_MS, &state, &error) != BROKER_OK) {
            kafka_failed(a, &error);
            return false;
        }
        if (state.exists && state.log_append_time) {
            admin_fail(a, OUTCOME_NOT_ALLOWED,
                       "mirror it into a topic with CreateTime, or pass --not-mirrored if the pods "
                       "will read no record that they have already stored",
                       "topic %s has LogAppendTime, so mirrored records cannot be recognised",
                       topic.name);
            return false;
        }
    }
    return true;
}

struct admin_reply admin_failover_kafka(struct admin *a, bool not_mirrored)
{
    char cluster[128];
    struct broker_error error = {.text = ""};
    const struct json_value *status = admin_broker(a) != NULL ? recovery_status(a, false) : NULL;
    if (status == NULL)
        return a->failure;
    if (broker_cluster_id(a->broker, KAFKA_MS, cluster, sizeof cluster, &error) != BROKER_OK)
        return kafka_failed(a, &error);
    bool is_new = json_bool(json_get(admin_query(a, &query_installation, NULL).value, "is_new"));
    // A new database that takes over has stored no record, so none can have been mirrored.
    bool moves = !span_eq_text(value_text(status, "cluster"), cluster) && !is_new;
    const struct json_value *query = value_with_text(a->arena, NULL, "cluster", span_of(cluster));
    query = value_with_text(a->arena, query, "prefix", span_of(a->cfg->topics.prefix));
    if ((moves && !not_mirrored && !check_timestamps(a)) ||
        !admin_audit_begin(a, a->actor, "acceptKafkaCluster", query))
        return a->failure;
    if (is_new && takeover_announce(a->broker, a->cfg, &error) != BROKER_OK)
        return admin_audit_end(
            a, admin_fail(a, OUTCOME_KAFKA_ERROR,
                          "repeat this with a Kafka login that may write the results topics",
                          "clients could not be told of the new database: %s", error.text));
    struct admin_reply reply = admin_query(a, &accept_cluster, query);
    if (span_eq_text(value_text(reply.value, "outcome"), "busy"))
        reply = admin_fail(a, OUTCOME_BUSY, "stop those pods, and repeat this after five seconds",
                           "pods are still reading the previous Kafka cluster");
    return admin_audit_end(a, reply);
}

bool topics_are_own(const struct config *cfg, const char *cluster, struct text *ret_installation,
                    struct text *why)
{
    struct admin a CLEANUP(admin_close) = {.cfg = cfg, .arena = arena_new()};
    const struct json_value *query = value_with_text(a.arena, NULL, "pod", span_of(cfg->pod.name));
    query = value_with_text(a.arena, query, "prefix", span_of(cfg->topics.prefix));
    if (!broker_cluster_is_mock(cluster))
        query = value_with_text(a.arena, query, "cluster", span_of(cluster));
    const struct json_value *own = NULL;
    CHECK(fence_open(cfg, "start", POSTGRES_MS, &a.lane) == OUTCOME_OK);
    text_reset(why);
    enum outcome outcome =
        fence_document(a.lane, &record_topics, json_write(query, a.arena), a.arena, &own);
    if (outcome == OUTCOME_DB_REFUSED)
        text_addf(why, "PostgreSQL: %s; a pod's login needs the role %sworker", fence_error(a.lane),
                  cfg->postgres.role_prefix);
    else if (outcome != OUTCOME_OK)
        text_addf(why, "PostgreSQL: %s", fence_error(a.lane));
    else if (!span_eq_text(value_text(own, "prefix"), cfg->topics.prefix))
        text_addf(why,
                  "the database was used with another topics.prefix than \"%s\", so it may be a "
                  "copy and its gate is closed; holdfast failover kafka accepts the configured "
                  "topics and lets the open runs continue",
                  cfg->topics.prefix);
    else
        text_add_span(ret_installation, value_text(own, "installation"));
    return why->n == 0;
}
