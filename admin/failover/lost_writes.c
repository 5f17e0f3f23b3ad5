// Passes what Kafka has of runs and calls to the database, which keeps what it lacks.
#include "admin/failover/recover.h"
#include "admin/query_int.h"

#include "base/clock.h"
#include "schemas/protect/seal.h"

enum { BATCH = 500, BATCH_BYTES = 8 << 20, KAFKA_MS = 15000, HIDDEN_TRIES = 6, PROGRESS_MS = 5000 };

void recovery_progress(struct admin *admin, const char *phase, size_t done, size_t total)
{
    if (admin->on_progress == NULL || clock_mono_us() < admin->progress_us)
        return;
    if (admin->progress_us != 0)
        admin->on_progress(phase, done, total);
    admin->progress_us = clock_deadline_us(PROGRESS_MS * CLOCK_MS);
}

static const struct json_value *call(struct admin *a, const struct db_call *function,
                                     struct span query, struct arena *arena)
{
    const struct json_value *reply = NULL;
    if (a->lane != NULL) {
        enum outcome o = fence_document(a->lane, function, query, arena, &reply);
        if (o != OUTCOME_OK)
            admin_fail(a, o, "holdfast doctor", "PostgreSQL: %s", fence_error(a->lane));
        return reply;
    }
    const struct document_in in = {{query}};
    struct document_row *row = NULL;
    struct json_error error;
    if (admin_call(a, function, &in, NULL, arena, (void *)&row, NULL) &&
        !json_parse(row->document.text, NULL, arena, &reply, &error))
        admin_fail(a, OUTCOME_DB_BUG, NULL, "%s: %s", function->name, error.detail.p);
    return reply;
}

const struct json_value *recovery_status(struct admin *a, bool with_left)
{
    return call(a, &query_failover, span_of(with_left ? "{\"left\":true}" : "{}"), a->arena);
}

// Only then does a call without a claim in Kafka count as not sent.
static bool has_all_claims(struct admin *a, const struct json_value *status, int64_t since_ms)
{
    struct broker_topic topics[BROKER_TOPIC_ROLES];
    struct broker_topic_state state;
    char cluster[128];
    broker_topics_of(a->cfg->topics.prefix, 1, 1, topics);
    return broker_cluster_id(a->broker, KAFKA_MS, cluster, sizeof cluster, NULL) == BROKER_OK &&
           span_eq_text(value_text(status, "cluster"), cluster) &&
           broker_topics_check(a->broker, &topics[BROKER_INTENTS], 1, KAFKA_MS, &state, NULL) ==
               BROKER_OK &&
           state.exists &&
           (state.retention_ms < 0 || state.retention_ms > clock_wall_us() / CLOCK_MS - since_ms);
}

bool recovery_read(struct admin *a, const struct json_value *status, bool all,
                   struct memory_of_kafka *ret)
{
    int64_t since_ms = 0;
    CHECK(json_integer(json_get(status, "since_ms"), &since_ms));
    a->progress_us = 0;
    struct broker_error error = {.hidden = true};
    // The open transaction of a dead pod hides later results until Kafka aborts it.
    for (int i = 0; i < (a->lane != NULL ? 1 : HIDDEN_TRIES) && error.hidden; i++) {
        error.hidden = false;
        memory_of_kafka_free(ret);
        if (memory_of_kafka_read(ret, a, all ? 0 : since_ms, since_ms, &error)) {
            ret->has_all_claims = !all && has_all_claims(a, status, since_ms);
            return true;
        }
    }
    admin_fail(a, OUTCOME_KAFKA_ERROR, "check kafka.bootstrap.servers: holdfast doctor",
               "Kafka: %s", error.text);
    return false;
}

static struct json_node *describe(const struct remembered *r, struct json_builder *b)
{
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, r->is_run ? "run_id" : "operation_id", r->key);
    json_put_text(b, o, "task_id", r->task_id);
    json_put_text(b, o, r->is_run ? "ending" : "status", r->ending);
    json_put_integer(b, o, "at_ms", r->at_ms);
    if (r->is_run) {
        json_put_text(b, o, "tenant_id", r->tenant_id);
        json_put_integer(b, o, "epoch", r->epoch);
        json_put_integer(b, o, "revision", r->revision);
    } else {
        json_put_text(b, o, "tool", r->tool);
        json_put_text(b, o, "digest", r->digest);
        json_put_text(b, o, "remote_id", r->remote_id);
        json_put_integer(b, o, "attempts", r->attempt > r->attempts ? r->attempt : r->attempts);
        if (!span_is_null(r->key_options))
            json_put_raw(b, o, "key_options", r->key_options);
        if (r->corrected > 0)
            json_put_integer(b, o, "corrected", r->corrected);
    }
    return o;
}

// The state of an entity is stored under a run of its own, so it is encrypted for that run.
static void add_facts(const struct remembered *r, const struct seal *seal, struct json_builder *b,
                      struct json_node *item, struct arena *arena)
{
    const struct json_value *facts = NULL;
    struct json_error error;
    CHECK(json_parse(r->facts.n > 0 ? r->facts : SPAN_LIT("{}"), NULL, arena, &facts, &error));
    if (!span_is_null(r->handler))
        facts = value_with_text(arena, facts, "handler", r->handler);
    if (r->rolled_back)
        facts = value_with_text(arena, facts, "rollback", SPAN_LIT("ended"));
    json_put_copy(b, item, "facts", facts);
    if (json_get(facts, "number") == NULL)
        return;
    struct uuid holder = r->run_id;
    holder.b[sizeof holder.b - 1] ^= 1U;
    struct json_node *state = json_new_object(b);
    json_put_text(b, state, "run_id",
                  span_of(uuid_format(holder, arena_alloc(arena, UUID_TEXT_SIZE))));
    if (!span_is_null(r->result))
        json_put_raw(b, state, "output",
                     seal_value(seal, r->result, seal_run_place(holder, "output", arena), arena));
    json_put_node(b, item, "state", state);
}

// The query for the next batch from slot *at on. Without `seal`, it is a dry run.
static struct span next_batch(const struct memory_of_kafka *memory, bool of_runs, size_t *at,
                              const struct seal *seal, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *list = json_new_array(b);
    for (size_t n = 0, bytes = 0; *at < memory->n_slots && n < BATCH && bytes < BATCH_BYTES;
         ++*at) {
        const struct remembered *r = memory->slots[*at];
        if (r->is_run != of_runs || !r->recent)
            continue;
        struct json_node *item = describe(r, b);
        if (seal != NULL && !span_is_null(r->result)) {
            struct span place = of_runs ? seal_run_place(r->run_id, "output", arena)
                                        : seal_operation_place(r->key, "result", arena);
            json_put_raw(b, item, "result", seal_value(seal, r->result, place, arena));
            bytes += r->result.n;
        }
        if (seal != NULL && of_runs)
            add_facts(r, seal, b, item, arena);
        json_push(b, list, item);
        n++;
    }
    struct json_node *query = json_new_object(b);
    json_put_node(b, query, of_runs ? "runs" : "calls", list);
    json_put_bool(b, query, "dry_run", seal == NULL);
    return json_build(b, query);
}

static void count(const struct json_value *item, bool is_run, struct lost_counts *counts)
{
    bool ended = json_get(item, "status_in_kafka") != NULL;
    counts->unrecorded += !json_bool(json_get(item, "known"));
    if (span_eq_text(value_text(item, "verdict"), "forked"))
        counts->forks++;
    else if (is_run)
        ++*(ended ? &counts->finished_runs : &counts->open_runs);
    else
        ++*(ended ? &counts->settled_calls : &counts->open_calls);
}

static bool record(struct admin *a, const struct memory_of_kafka *memory, bool of_runs,
                   const struct seal *seal, struct lost_counts *counts)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t at = 0; at < memory->n_slots; arena_reset(arena)) {
        const struct json_value *reply =
            call(a, &record_lost, next_batch(memory, of_runs, &at, seal, arena), arena);
        if (reply == NULL)
            return false;
        recovery_progress(a, seal != NULL ? "recording" : "comparing", at, memory->n_slots);
        for (struct json_iter it = json_iter(json_get(reply, "found")); json_next(&it);) {
            count(it.value, of_runs, counts);
            if (seal == NULL && a->on_item != NULL && !json_bool(json_get(it.value, "known")))
                a->on_item(a->opaque, it.value, SPAN_NULL);
        }
    }
    return true;
}

static bool record_refusals(struct admin *a, const struct refusal *r)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (; r != NULL; arena_reset(arena)) {
        struct json_builder *b = json_builder_new(arena);
        struct json_node *list = json_new_array(b);
        for (size_t n = 0; r != NULL && n < BATCH; n++, r = r->next) {
            struct json_node *item = json_new_object(b);
            json_put_text(b, item, "tenant_id", r->tenant_id);
            json_put_text(b, item, "task_id", r->task_id);
            json_put_text(b, item, "source", r->source);
            json_put_text(b, item, "joined", r->joined);
            json_push(b, list, item);
        }
        struct json_node *query = json_new_object(b);
        json_put_node(b, query, "refusals", list);
        if (call(a, &record_lost, json_build(b, query), arena) == NULL)
            return false;
    }
    return true;
}

bool recovery_compare(struct admin *a, const struct memory_of_kafka *memory,
                      struct lost_counts *ret)
{
    *ret = (struct lost_counts){0};
    return record(a, memory, true, NULL, ret) && record(a, memory, false, NULL, ret);
}

bool recovery_apply(struct admin *a, const struct memory_of_kafka *memory, bool claims_ended,
                    struct lost_counts *ret)
{
    *ret = (struct lost_counts){0};
    struct seal *seal = seal_new(a->cfg);
    bool recorded = record(a, memory, true, seal, ret) && record(a, memory, false, seal, ret);
    seal_free(seal);
    if (!recorded || !record_refusals(a, memory->refusals))
        return false;
    const struct json_value *step = NULL;
    size_t done[2] = {0}; // by pass
    do {
        step = value_with_text(a->arena, NULL, "after", value_text(step, "after"));
        if (claims_ended && memory->has_all_claims)
            step = value_with_true(a->arena, step, "all_claims");
        step = call(a, &apply_lost, json_write(step, a->arena), a->arena);
        int64_t runs = 0;
        bool applies = span_starts_with(value_text(step, "after"), SPAN_LIT("apply"));
        if (json_integer(json_get(step, "runs"), &runs))
            done[applies] += (size_t)runs;
        recovery_progress(a, applies ? "applying" : "examining", done[applies],
                          applies ? done[0] : 0);
    } while (json_get(step, "after") != NULL);
    return step != NULL;
}
