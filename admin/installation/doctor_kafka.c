// Checks of Kafka: topics, access, offsets and transactions.
#include "admin/installation/doctor_int.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "admin/installation/user_topics.h"
#include "admin/query_int.h"
#include "base/clock.h"
#include "base/memory.h"
#include "broker/health.h"
#include "broker/trial.h"
#include "fence/calls/ledger.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/ownership.h"
#include "schemas/messages/intent.h"

enum { KAFKA_MS = 10000, ADMIN_MS = 30000, READABLE_MARGIN_MS = 5000 };
enum { MIN_RETENTION_MS = 7 * 86400000 };

// Events that Kafka would not remember having: the relay leaves them for a person to decide about.
static void check_held_back(struct doctor *d, const char *topic, int64_t retention_ms)
{
    if (retention_ms < 0 || d->shards <= 0)
        return;
    struct db *db CLEANUP(session_db_drop) = session_db_new(d->cfg, true);
    int64_t held_back = 0;
    if (db_connect(db) != OUTCOME_OK)
        return; // said before
    for (int32_t shard = 0; shard < d->shards; shard++) {
        const struct position_in in = {.shard = shard, .max_age_ms = DB_INT(retention_ms)};
        struct ledger_position *row;
        size_t n;
        if (db_call(db, &relay_position, &in, NULL, d->arena, &row, &n) == OUTCOME_OK && n == 1)
            held_back += row->held_back;
    }
    if (held_back > 0)
        found(d, VERDICT_FAIL, "relay.held_back",
              arena_printf(d->arena,
                           "raise retention.ms of %s above their age to have them published",
                           topic),
              "%lld events are older than the retention of the results topic and are not published",
              (long long)held_back);
}

// A group that is set back to the topic's beginning meets records whose answers are forgotten.
static void check_request_keep(struct doctor *d, const struct broker_topic_state *tasks)
{
    if (!tasks->reports_retention || d->shards <= 0 ||
        (tasks->retention_ms >= 0 && tasks->retention_ms <= d->request_keep_ms))
        return;
    found(d, VERDICT_WARN, "requests.keep",
          "lower retention.ms of the tasks topic, or raise request_keep_ms in the control table",
          "the tasks topic's retention exceeds request_keep_ms (%lld ms); older records are "
          "dead-lettered as too_old if read",
          (long long)d->request_keep_ms);
}

// Nobody can read what follows an open transaction. One look cannot tell whether it will end.
static void check_readable(struct doctor *d, struct broker *broker, const char *topic)
{
    struct broker_error error = {.text = ""};
    struct broker_ends ends CLEANUP(broker_ends_clear) = {0};
    int longest_ms = (int)d->cfg->relay.transaction_timeout_ms + READABLE_MARGIN_MS;
    if (broker_all_readable(broker, topic, longest_ms, &ends, &error) == BROKER_OK || !error.hidden)
        return; // not reachable: said before
    found(d, VERDICT_FAIL, arena_printf(d->arena, "topic %s", topic),
          arena_printf(d->arena,
                       "kafka-transactions.sh find-hanging --topic %s --partition %d shows whether "
                       "it will end by itself",
                       topic, (int)error.hidden_partition),
          "partition %d: an open transaction blocks consumers at offset %lld; see "
          "docs/operations/monitoring.md",
          (int)error.hidden_partition, (long long)error.hidden_from);
}

static void check_position(struct doctor *d, struct broker *broker, const char *group,
                           const char *topic)
{
    struct broker_group_position position;
    struct broker_error error;
    const char *check = arena_printf(d->arena, "offsets %s", topic);
    if (broker_group_position(broker, group, topic, KAFKA_MS, &position, &error) != BROKER_OK)
        found(d, VERDICT_WARN, check,
              "check that the topic exists, and grant DESCRIBE on the group",
              "cannot read the offsets of group %s: %s", group, error.text);
    else if (position.lost > 0)
        found(d, VERDICT_FAIL, check,
              "send the records again, and raise the topic's retention.ms or retention.bytes",
              "Kafka removed %lld records before group %s read them", (long long)position.lost,
              group);
    else if (position.maybe_lost > 0)
        found(d, VERDICT_WARN, check,
              "send again any records that were produced while no pod was running",
              "Kafka removed %lld records, and group %s has no offset to show that it read them",
              (long long)position.maybe_lost, group);
    else
        found(d, VERDICT_OK, check, NULL, "group %s is %lld records behind", group,
              (long long)position.lag);
}

static bool check_group(struct doctor *d, struct broker *broker, const char *group,
                        const char *topic)
{
    bool denied = broker_group_is_denied(broker, group, topic, KAFKA_MS);
    if (denied)
        found(d, VERDICT_FAIL, arena_printf(d->arena, "group %s", group),
              "allow the login of the pods to READ the group",
              "Kafka denies this login the consumer group, so a pod cannot read %s", topic);
    return !denied;
}

static void check_positions(struct doctor *d, struct broker *broker, const char *completions)
{
    const char *topics[INGEST_TOPICS_MAX];
    size_t n = ingest_topics(d->cfg, topics, d->arena);
    bool allowed = check_group(d, broker, d->cfg->ingest.group, topics[0]);
    for (size_t i = 0; allowed && i < n; i++)
        if (broker_topic_is_denied(broker, d->cfg->ingest.group, topics[i], KAFKA_MS))
            found(d, VERDICT_FAIL, arena_printf(d->arena, "topic access %s", topics[i]),
                  "allow the login of the pods to READ the topic",
                  "Kafka denies this login the topic, so a pod cannot read it");
        else
            check_position(d, broker, d->cfg->ingest.group, topics[i]);
    const char *group = arena_printf(d->arena, "%s-completions", d->cfg->dispatch.group);
    if (d->cfg->dispatch.completions && check_group(d, broker, group, completions))
        check_position(d, broker, group, completions);
}

static bool write_is_denied(struct doctor *d, struct broker *broker, const char *topic)
{
    struct broker_error error = {.text = ""};
    int timeout_ms = session_claims_wait(d->cfg) ? ADMIN_MS : KAFKA_MS; // may lack transactions
    enum broker_access access =
        d->cannot_test_writes
            ? BROKER_UNTESTED
            : broker_try_write_access(broker, d->cfg->topics.prefix, topic, timeout_ms, &error);
    if (access == BROKER_UNTESTED && !d->cannot_test_writes)
        found(d, VERDICT_WARN, "kafka.write_access",
              "check that the pods may WRITE their topics; see docs/operations/deployment.md",
              "cannot be tested without writing, because that needs a transaction: %s", error.text);
    d->cannot_test_writes = access == BROKER_UNTESTED;
    return access == BROKER_DENIED;
}

static void check_routes(struct doctor *d, struct broker *broker)
{
    struct config_route routes[CONFIG_ROUTES_MAX];
    for (size_t i = 0, n = config_routes(d->cfg, routes); i < n; i++) {
        struct broker_topic topic = {.partitions = 1};
        struct broker_topic_state state;
        struct broker_error error;
        memcpy(topic.name, routes[i].topic, sizeof topic.name);
        const char *check = arena_printf(d->arena, "publish %s", topic.name);
        if (broker_topics_check(broker, &topic, 1, ADMIN_MS, &state, &error) != BROKER_OK)
            found(d, VERDICT_FAIL, check, "grant the login DESCRIBE_CONFIGS", "%s", error.text);
        else if (!state.exists)
            found(d, VERDICT_FAIL, check, "create the topic, and allow READ and WRITE",
                  "the topic does not exist, or this login may not describe it");
        else if (write_is_denied(d, broker, topic.name))
            found(d, VERDICT_FAIL, check, "allow the login of the pods to READ and WRITE it",
                  "Kafka denies this login WRITE, so its messages wait in the outbox");
        else
            found(d, VERDICT_OK, check, NULL, "%d partitions", (int)state.partitions);
    }
}

static bool is_relays(const struct broker_topic *topic)
{
    return span_eq_text(span_of(topic->role), "relay") ||
           span_eq_text(span_of(topic->role), "results");
}

static void check_replicas(struct doctor *d, const struct broker_topic *topic,
                           const struct broker_topic_state *s)
{
    if (s->in_sync < s->replication)
        found(d, s->in_sync < s->min_insync ? d->outage : VERDICT_WARN,
              arena_printf(d->arena, "replicas %s", topic->name), "restore the missing brokers",
              "a partition has %d of %d replicas in sync, and writes need %d", (int)s->in_sync,
              (int)s->replication, (int)s->min_insync);
}

// Returns false if a write would fail.
static bool check_writable(struct doctor *d, struct broker *broker,
                           const struct broker_topic *topic, const struct broker_topic_state *s)
{
    check_replicas(d, topic, s);
    if (!s->exists || s->in_sync == 0 || s->in_sync < s->min_insync)
        return false;
    if (!broker_pods_write(d->cfg, topic))
        return true;
    const char *check = arena_printf(d->arena, "topic access %s", topic->name);
    if (write_is_denied(d, broker, topic->name)) {
        found(d, is_relays(topic) ? VERDICT_FAIL : d->outage, check,
              "allow the login of the pods to WRITE the topic",
              "Kafka denies this login WRITE, so calls, results or dead letters wait");
        return false;
    }
    if (is_relays(topic) && session_claims_wait(d->cfg) &&
        broker_topic_is_denied(broker, d->cfg->ingest.group, topic->name, KAFKA_MS))
        found(d, VERDICT_FAIL, check, "allow the login of the pods to READ the topic",
              "Kafka denies this login READ, so the relay cannot compare it with the database");
    return true;
}

// Opening a relay's own ID would fence it, so this has its own. `hint` may be NULL.
static bool try_transaction(struct doctor *d, struct broker *broker,
                            const struct broker_message *hint, enum verdict otherwise)
{
    struct broker_error error = {.text = ""};
    const char *check = "kafka.transactions", *prefix = d->cfg->topics.prefix;
    const char *id = arena_printf(d->arena, "%srelay-doctor", prefix);
    enum broker_result result = broker_try_transaction(
        broker, id, (int)d->cfg->relay.transaction_timeout_ms, hint, ADMIN_MS, &error);
    if (result == BROKER_OK || result == BROKER_FENCED) // by another doctor
        return true;
    d->cannot_test_writes = true;
    if (error.for_a_person) // an ACL may list the relays' IDs alone
        found(d, d->relay_has_started ? VERDICT_WARN : VERDICT_FAIL, check,
              arena_printf(d->arena,
                           "allow the pods to WRITE the transactional IDs that start with %srelay-",
                           prefix),
              "Kafka denies this login the transactional ID %s", id);
    else
        found(d, otherwise, check,
              "use brokers or a service tier with transactions, and a relay.transaction_timeout_ms "
              "that they allow; or set relay.mode = at_least_once and run holdfast migrate",
              "a transaction failed, so no task will run: %s", error.text);
    return false;
}

static void check_join(struct doctor *d, struct broker *broker, const char *topic,
                       enum verdict otherwise)
{
    struct broker_error error = {.text = ""};
    char *group CLEANUP(memory_drop) = broker_wakeups_group(d->cfg->topics.prefix);
    if (broker_try_join(broker, group, topic, ADMIN_MS, &error) == BROKER_OK)
        found(d, VERDICT_OK, "kafka.consumer", NULL, "can join a group");
    else if (error.for_a_person)
        found(d, VERDICT_WARN, "kafka.consumer",
              "allow the login of the pods to READ the group and the topic",
              "cannot read %s in group %s, so work is found only by polling: %s", topic, group,
              error.text);
    else
        found(d, otherwise, "kafka.consumer",
              "use a kafka.consumer.group.protocol and session.timeout.ms that the brokers allow",
              "cannot join group %s, so no task will run: %s", group, error.text);
}

// The only records that doctor writes are wake-ups for no run, which make a pod look for work.
static void check_clients(struct doctor *d, struct broker *broker, const char *wakeups,
                          bool writable, bool transactional, enum verdict otherwise)
{
    struct broker_error error = {.text = ""};
    const struct broker_message hint = {
        .topic = wakeups, .value = wakeup_encode(&(struct wakeup){uuid_v4(), 0}, d->arena)};
    if (writable && broker_try_produce(broker, &hint, ADMIN_MS, &error) != BROKER_OK) {
        found(d, otherwise, "kafka.producer",
              "allow IDEMPOTENT_WRITE on the cluster, and use a service tier with idempotent "
              "producers",
              "an idempotent producer cannot write to %s: %s", wakeups, error.text);
        writable = false;
    } else if (writable) {
        found(d, VERDICT_OK, "kafka.producer", NULL, "can write idempotently");
    }
    if (writable && transactional && try_transaction(d, broker, &hint, otherwise))
        found(d, VERDICT_OK, "kafka.transactions", NULL, "can commit");
    check_join(d, broker, wakeups, otherwise);
}

static void check_retention(struct doctor *d, const struct broker_topic *topic,
                            const struct broker_topic_state *s)
{
    if (topic->only_copy && s->reports_retention && s->retention_ms >= 0 &&
        s->retention_ms < MIN_RETENTION_MS)
        found(d, VERDICT_WARN, arena_printf(d->arena, "retention %s", topic->name),
              "set the topic's retention.ms to 2592000000 (30 days)",
              "Kafka removes its records after %.1f hours, even if they are unread",
              (double)s->retention_ms / 3600000);
}

// Too few replicas are only a warning here, because the topic may belong to somebody else.
static void check_user_topic(struct doctor *d, const struct user_topic *t)
{
    const struct broker_topic_state *s = &t->state;
    struct durability durable = durability_of_topic(d->arena, t->topic.name, s);
    if (!t->is_described)
        found(d, VERDICT_WARN, durable.check, "grant DESCRIBE and DESCRIBE_CONFIGS", "%s",
              s->detail);
    else if (!s->ok)
        found(d, VERDICT_FAIL, durable.check,
              s->exists ? "set its cleanup.policy to delete"
                        : "create it, or correct its name in the configuration",
              "%s", s->detail);
    else if (s->unclean_election)
        found(d, VERDICT_WARN, durable.check,
              "set unclean.leader.election.enable=false for the topic",
              "may elect an unclean leader, after which records can be lost or skipped unnoticed");
    else
        found(d, durable.holds ? VERDICT_OK : VERDICT_WARN, durable.check,
              durable.holds ? NULL : durable.fix, "%s", durable.says);
    if (t->is_described) {
        check_retention(d, &t->topic, s);
        check_replicas(d, &t->topic, s);
    }
}

static void check_settings(struct doctor *d, const struct broker_topic *topic,
                           const struct broker_topic_state *s)
{
    struct durability durable = durability_of_topic(d->arena, topic->name, s);
    if (s->ok)
        found_durability(d, &durable);
    else
        found(d, VERDICT_FAIL, durable.check, "holdfast topics apply", "%s", s->detail);
    if (s->exists && topic->compact_only && !s->reports_cleanup)
        found(d, VERDICT_WARN, arena_printf(d->arena, "compaction %s", topic->name),
              "check in the service's console that the topic is compacted and never expires",
              "the broker does not report cleanup.policy");
    check_retention(d, topic, s);
}

static void check_topics(struct doctor *d, struct broker *broker)
{
    struct broker_topic topics[BROKER_TOPICS_MAX];
    struct broker_topic_state states[BROKER_TOPICS_MAX];
    struct broker_error error;
    size_t n = broker_configured_topics(d->cfg, d->shards > 0 ? d->shards : 1, false, topics);
    if (broker_topics_check(broker, topics, n, ADMIN_MS, states, &error) != BROKER_OK) {
        found(d, VERDICT_FAIL, "kafka.topics", "grant DESCRIBE and DESCRIBE_CONFIGS", "%s",
              error.text);
        return;
    }
    bool writable[BROKER_TOPICS_MAX] = {false};
    enum verdict failure = VERDICT_FAIL;
    for (size_t i = 0; i < n; i++)
        if (states[i].exists &&
            (states[i].in_sync == 0 || states[i].in_sync < states[i].min_insync))
            failure = d->outage; // the missing brokers may be the cause
    bool transactional = session_claims_wait(d->cfg) && try_transaction(d, broker, NULL, failure);
    for (size_t i = 0; i < n; i++) {
        check_settings(d, &topics[i], &states[i]);
        writable[i] = check_writable(d, broker, &topics[i], &states[i]);
    }
    if (states[BROKER_WAKEUPS].exists)
        check_clients(d, broker, topics[BROKER_WAKEUPS].name, writable[BROKER_WAKEUPS],
                      transactional, failure);
    const struct user_topic *users = user_topics_check(broker, d->cfg, d->arena, &n);
    for (size_t i = 0; i < n; i++)
        check_user_topic(d, &users[i]);
    check_routes(d, broker);
    check_request_keep(d, &states[BROKER_TASKS]);
    if (states[BROKER_TASKS].exists)
        check_positions(d, broker, topics[BROKER_COMPLETIONS].name);
    if (states[BROKER_RELAY].exists && states[BROKER_RESULTS].exists) {
        check_readable(d, broker, topics[BROKER_RELAY].name);
        check_readable(d, broker, topics[BROKER_RESULTS].name);
    }
    if (session_claims_wait(d->cfg))
        check_held_back(d, topics[BROKER_RESULTS].name, states[BROKER_RESULTS].retention_ms);
}

static void check_overlap(struct doctor *d, struct broker *broker)
{
    enum { AGAIN_MS = 250 };
    const struct json_value *installation =
        d->shards > 0 ? admin_query(d->admin, &query_installation, NULL).value : NULL;
    if (installation == NULL)
        return; // the other checks report what is wrong with the database
    // A new cluster has no group coordinator for a moment after the first request for one.
    int64_t deadline = clock_deadline_us(KAFKA_MS * CLOCK_MS);
    struct broker_error error = {.text = ""};
    struct overlap overlap;
    enum broker_result result;
    for (;;) {
        result = ownership_check(broker, d->cfg, installation, false, d->arena, &overlap, &error);
        if (result != BROKER_RETRY || clock_mono_us() >= deadline)
            break;
        (void)poll(NULL, 0, AGAIN_MS);
    }
    if (result != BROKER_OK)
        found(d, VERDICT_WARN, "kafka.overlap_unknown",
              result == BROKER_RETRY ? "check Kafka; the pods of a new database wait for its answer"
                                     : OWNERSHIP_REFUSED_FIX,
              "cannot look for another installation: %s", error.text);
    bool is_new = json_bool(json_get(installation, "is_new"));
    if (overlap.problem != NULL)
        found(d, is_new ? VERDICT_FAIL : VERDICT_WARN, "kafka.overlap", overlap.fix, "%s; %s",
              overlap.problem,
              is_new ? "this database is new, so its pods wait"
                     : "after a takeover, this ends when the pods have started");
}

void check_kafka(struct doctor *d)
{
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    if (!config_has(d->cfg, CONFIG_NEEDS_KAFKA, &errors)) {
        found(d, VERDICT_FAIL, "kafka", "set kafka.bootstrap.servers", "not configured");
        return;
    }
    struct broker *broker = admin_broker(d->admin);
    struct broker_error error = {.text = ""};
    char cluster[128];
    if (broker == NULL) {
        d->kafka_error = d->admin->failure.error;
        found(d, VERDICT_FAIL, "kafka.properties", "correct the kafka.* options", "refused");
        return;
    }
    if (broker_cluster_id(broker, KAFKA_MS, cluster, sizeof cluster, &error) != BROKER_OK) {
        found(d, VERDICT_FAIL, "kafka.connect", "start Kafka, or correct kafka.bootstrap.servers",
              "%s", error.text);
        return;
    }
    if (broker_cluster_is_mock(cluster)) {
        found(d, in_production(d), "kafka.connect", "use a real Kafka",
              "the embedded mock broker delivers at least once and loses its records at exit");
        return; // it has no admin API to ask
    }
    found(d, VERDICT_OK, "kafka.connect", NULL, "cluster %s", cluster);
    struct span known = SPAN_NULL;
    if (d->shards > 0)
        known = value_text(admin_query(d->admin, &query_failover, NULL).value, "cluster");
    if (known.n > 0 && !span_eq_text(known, cluster))
        found(d, VERDICT_FAIL, "kafka.cluster",
              "correct kafka.bootstrap.servers, or accept the move with holdfast failover kafka",
              "the stored records came from cluster %s, so pods read none from this one", known.p);
    check_overlap(d, broker);
    check_topics(d, broker);
}
