// Validates records with the pod's decoder and writes them to the tasks topic.
#include "admin/admin_int.h"

#include <stdio.h>

#include "admin/query_int.h"
#include "admin/runs/ordered_handlers_int.h"
#include "admin/upload.h"
#include "pool/ingest/ingest.h"
#include "schemas/messages/message.h"
#include "schemas/messages/tenant_access.h"

enum { FLUSH_MS = 30000, POLL_MS = 100 };

// The position that Kafka gave to a record.
struct receipt {
    struct submission *submission;
    struct span task;
    int32_t partition;
    int64_t offset;
};

struct submission {
    const char *topic;
    const char *dedup; // --dedup, or NULL
    bool ordered;
    struct ordered_handlers handlers;
    struct admin *admin;
    size_t sent, accepted;
    struct receipt receipts[ADMIN_SUBMIT_RECEIPTS + 1]; // all other records share the last
    size_t receipts_n;
    struct span since; // the database's time before the first record; null without receipts
    char refused[512]; // why the broker did not take one; empty when all were taken
};

static void delivered(void *opaque, enum broker_result result, int32_t partition, int64_t offset,
                      const char *text)
{
    struct receipt *receipt = opaque;
    struct submission *s = receipt->submission;
    receipt->partition = partition;
    receipt->offset = offset;
    if (result == BROKER_OK)
        s->accepted++;
    else
        snprintf(s->refused, sizeof s->refused, "%s", text);
}

// Returns the problem, or NULL. Adds --dedup to a submission that has no dedup field of its own.
static const char *decode(const struct config *cfg, const char *dedup, struct span *record,
                          struct arena *arena, struct message *m)
{
    struct raw_record raw = {.value = *record};
    struct message_limits limits = {
        .max_bytes = UPLOAD_MAX_BYTES,
        .tenant = tenant_of(cfg, span_of(arena_printf(arena, "%stasks", cfg->topics.prefix))),
        .ignore_unknown_fields = cfg->ingest.ignore_unknown_fields};
    struct reject reject;
    if (!message_decode(&raw, &limits, arena, m, &reject))
        return reject.detail.p;
    if (dedup == NULL || m->type != MESSAGE_SUBMIT || !span_is_null(m->dedup) ||
        !uuid_is_nil(m->upload_id))
        return NULL;
    m->dedup = span_of(dedup);
    *record = message_record(m, arena);
    return decode(cfg, NULL, record, arena, m);
}

const char *admin_submit_check(const struct config *cfg, const char *dedup, struct span record,
                               struct arena *arena)
{
    struct message m;
    return decode(cfg, dedup, &record, arena, &m);
}

bool admin_submit_knows_order(struct submission *s, struct span record)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct message m;
    if (s->ordered || decode(s->admin->cfg, s->dedup, &record, arena, &m) != NULL ||
        m.type != MESSAGE_SUBMIT ||
        !span_is_null(admin_handler_order(s->admin, &s->handlers, m.handler).handler))
        return true;
    const char *why = s->handlers.failed                       ? "PostgreSQL did not answer"
                      : s->admin->cfg->postgres.dsn[0] == '\0' ? "postgres.dsn is not set"
                                                               : "no pod has declared it";
    admin_fail(s->admin, OUTCOME_NOT_ALLOWED,
               "try again later, or pass --ordered if it is; nothing was submitted",
               "it is not known whether handler %s is ordered: %s", m.handler.p, why);
    return false;
}

// The key is the task's id, so that the records of one task stay in order.
bool admin_submit(struct submission *s, struct span record)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct message m;
    const char *problem = decode(s->admin->cfg, s->dedup, &record, arena, &m);
    if (problem != NULL) {
        admin_fail(s->admin, OUTCOME_INVALID, "correct the record; see docs/reference/messages.md",
                   "record %zu: %s", s->sent + 1, problem);
        return false;
    }
    if (record.n > MESSAGE_MAX_BYTES && !admin_upload_message(s->admin, &m, arena, &record))
        return false;
    // Runs with a concurrency key start in the order in which they arrive.
    struct span key = span_is_null(m.concurrency_key) ? m.task_id : m.concurrency_key;
    if (m.type == MESSAGE_SUBMIT &&
        (s->ordered || admin_handler_order(s->admin, &s->handlers, m.handler).keeps_order))
        key = m.handler;
    struct broker_message message = {
        .topic = s->topic, .partition = BROKER_BY_KEY, .key = key, .value = record};
    const struct broker_header bound = {SPAN_LIT(TENANT_BOUND_HEADER), SPAN_LIT("true")};
    if (s->admin->one_tenant) {
        message.headers = &bound;
        message.header_count = 1;
    }
    struct receipt *receipt = &s->receipts[ADMIN_SUBMIT_RECEIPTS];
    if (!span_is_null(s->since) && m.type == MESSAGE_SUBMIT &&
        s->receipts_n < ADMIN_SUBMIT_RECEIPTS) {
        receipt = &s->receipts[s->receipts_n++];
        receipt->task = arena_dup(s->admin->arena, m.task_id);
    }
    receipt->submission = s;
    struct broker_error error;
    enum broker_result result;
    while ((result = broker_produce(s->admin->producer, &message, delivered, receipt, &error)) ==
           BROKER_RETRY)
        broker_producer_poll(s->admin->producer, POLL_MS);
    if (result != BROKER_OK) {
        admin_fail(s->admin, OUTCOME_KAFKA_ERROR, "holdfast topics check", "record %zu: %s",
                   s->sent + 1, error.text);
        return false;
    }
    if (++s->sent % 1000 == 0) // frees the records that Kafka has acknowledged
        broker_producer_poll(s->admin->producer, 0);
    return true;
}

struct submission *admin_submit_begin(struct admin *a, const char *dedup)
{
    if (admin_broker(a) == NULL)
        return NULL;
    struct submission *s = arena_alloc(a->arena, sizeof *s);
    s->admin = a;
    s->dedup = dedup;
    s->topic = arena_printf(a->arena, "%stasks", a->cfg->topics.prefix);
    struct broker_error error;
    char cluster[128];
    if (broker_cluster_id(a->broker, 10000, cluster, sizeof cluster, &error) == BROKER_OK &&
        (a->producer != NULL || broker_producer_open(a->broker, &a->producer, &error) == BROKER_OK))
        return s;
    admin_fail(a, OUTCOME_KAFKA_ERROR, "check kafka.bootstrap.servers: holdfast doctor",
               "Kafka: %s", error.text);
    return NULL;
}

void admin_submit_in_order(struct submission *s)
{
    s->ordered = true;
}

bool admin_submit_order_unknown(const struct submission *s)
{
    return s->handlers.failed;
}

struct admin_reply admin_submit_end(struct submission *s)
{
    struct admin *a = s->admin;
    bool flushed = broker_flush(a->producer, FLUSH_MS) == BROKER_OK;
    if (!flushed)
        snprintf(s->refused, sizeof s->refused, "no response within %d s", FLUSH_MS / 1000);
    // Closing ends the pending deliveries, which point into `s`. A producer also remembers that a
    // topic was missing or denied, so only one that has delivered everything is kept.
    if (!flushed || s->sent == 0 || s->accepted != s->sent) {
        broker_producer_close(a->producer);
        a->producer = NULL;
    }
    struct json_builder *b = json_builder_new(s->admin->arena);
    struct json_node *o = json_new_object(b);
    json_put_integer(b, o, "sent", (int64_t)s->sent);
    json_put_integer(b, o, "accepted", (int64_t)s->accepted);
    return admin_reply(s->accepted == s->sent ? OUTCOME_OK : OUTCOME_KAFKA_ERROR, b, o,
                       span_of(s->refused));
}

bool admin_submit_keep_receipts(struct submission *s)
{
    // The time excludes an older record at the same offset of a recreated topic.
    struct admin_reply before = admin_query(s->admin, &query_lookup, NULL);
    if (before.error == NULL)
        s->since = value_text(before.value, "now");
    return before.error == NULL;
}

size_t admin_submit_receipts(const struct submission *s)
{
    return s->receipts_n;
}

struct admin_reply admin_submit_outcome(struct admin *a, const struct submission *s, size_t index,
                                        int64_t deadline_us)
{
    const struct receipt *r = &s->receipts[index];
    const char *source =
        arena_printf(a->arena, "%s/%d/%lld/", s->topic, r->partition, (long long)r->offset);
    const struct json_value *query = value_with_text(a->arena, NULL, "task", r->task);
    query = value_with_text(a->arena, query, "since", s->since);
    query = value_with_text(a->arena, query, "source", span_of(source));
    return admin_await_request(a, query, deadline_us);
}
