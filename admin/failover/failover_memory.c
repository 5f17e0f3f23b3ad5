// What Kafka remembers: of the result topic each run's and operation's latest word, of the intents
// topic the claims that were made before anything was sent.
#include "admin/failover_memory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/admin.h"
#include "admin/value.h"
#include "base/memory.h"
#include "broker/routes.h"
#include "schemas/codec/json.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/result.h"

enum {
    FIRST_SLOTS = 1024,
    METADATA_MS = 15000,
    READ_MS = 600000, // of one topic, all of it
};

void memory_of_kafka_free(struct memory_of_kafka *memory)
{
    arena_free(memory->arena);
    free(memory->slots);
    *memory = (struct memory_of_kafka){0};
}

// ---- a table by key ----

static size_t slot_of(const struct memory_of_kafka *memory, struct span key)
{
    uint64_t hash = 14695981039346656037u; // FNV-1a
    for (size_t i = 0; i < key.n; i++)
        hash = (hash ^ (unsigned char)key.p[i]) * 1099511628211u;
    size_t at = (size_t)hash & (memory->n_slots - 1);
    while (memory->slots[at] != NULL && !span_eq(memory->slots[at]->key, key))
        at = (at + 1) & (memory->n_slots - 1);
    return at;
}

static void grow(struct memory_of_kafka *memory)
{
    struct remembered **old = memory->slots;
    size_t n = memory->n_slots;
    memory->n_slots = n == 0 ? FIRST_SLOTS : n * 2;
    memory->slots = memory_new(memory->n_slots, sizeof *memory->slots);
    for (size_t i = 0; i < n; i++)
        if (old[i] != NULL)
            memory->slots[slot_of(memory, old[i]->key)] = old[i];
    free(old);
}

static struct remembered *remember(struct memory_of_kafka *memory, struct span key)
{
    if (memory->n * 2 >= memory->n_slots)
        grow(memory);
    size_t at = slot_of(memory, key);
    if (memory->slots[at] == NULL) {
        struct remembered *r = arena_alloc(memory->arena, sizeof *r);
        *r = (struct remembered){.key = arena_dup(memory->arena, key),
                                 .tenant_id = SPAN_NULL,
                                 .task_id = SPAN_NULL,
                                 .status = SPAN_NULL,
                                 .tool = SPAN_NULL,
                                 .digest = SPAN_NULL};
        memory->slots[at] = r;
        memory->n++;
    }
    return memory->slots[at];
}

// ---- what a record says ----

static struct span end_of(struct span type)
{
    static const struct {
        const char *type, *status;
    } ends[] = {
        {"run.succeeded", "succeeded"},       {"run.failed", "failed"},
        {"run.cancelled", "cancelled"},       {"operation.succeeded", "succeeded"},
        {"operation.failed", "failed_final"}, {"operation.cancelled", "cancelled"},
        {"operation.unknown", "unknown"},     {"run.continued", "succeeded"},
    };
    for (size_t i = 0; i < COUNT_OF(ends); i++)
        if (span_eq_text(type, ends[i].type))
            return span_of(ends[i].status);
    return SPAN_NULL;
}

static void note_run(struct memory_of_kafka *memory, const struct result_event *e)
{
    char text[UUID_TEXT_SIZE];
    struct remembered *r = remember(memory, span_of(uuid_format(e->run_id, text)));
    if (!r->is_run) {
        r->tenant_id = arena_dup(memory->arena, e->tenant_id);
        r->task_id = arena_dup(memory->arena, e->task_id);
    }
    r->is_run = true;
    r->run_id = e->run_id;
    if (e->timeline > r->timeline) { // a later history: what it says replaces the earlier one's
        r->timeline = e->timeline;
        r->epoch = r->revision = 0;
        r->status = SPAN_NULL;
    }
    if (e->timeline < r->timeline)
        return;
    r->epoch = e->epoch > r->epoch ? e->epoch : r->epoch;
    r->revision = e->revision > r->revision ? e->revision : r->revision;
    if (e->type.n > 4 && memcmp(e->type.p, "run.", 4) == 0 && !span_is_null(end_of(e->type)))
        r->status = end_of(e->type);
}

static void note_operation(struct memory_of_kafka *memory, const struct result_event *e,
                           struct arena *arena)
{
    struct json_error problem;
    const struct json_value *body;
    if (!json_parse(e->body, NULL, arena, &body, &problem))
        return;
    const struct json_value *operation = json_get(body, "operation");
    const struct json_value *id = json_get(operation, "operation_id");
    struct span status = end_of(e->type);
    if (!json_is(id, JSON_STRING) || span_is_null(status))
        return;
    struct remembered *r = remember(memory, json_text(id));
    if (e->timeline < r->timeline)
        return;
    r->timeline = e->timeline;
    r->status = status;
    r->tool = arena_dup(memory->arena, json_text(json_get(operation, "tool_name")));
    r->digest = arena_dup(memory->arena, json_text(json_get(operation, "request_digest")));
}

static struct span header_of(const struct broker_record *record, const char *name, struct arena *arena)
{
    for (size_t i = 0; i < record->header_count; i++)
        if (span_eq_text(record->headers[i].name, name))
            return value_utf8(arena, record->headers[i].value);
    return SPAN_NULL;
}

static void keep_first(struct memory_of_kafka *memory, struct span *field, struct span value)
{
    if (span_is_null(*field) && !span_is_null(value))
        *field = arena_dup(memory->arena, value);
}

static void keep_ending(struct memory_of_kafka *memory, struct remembered *r, struct span ending,
                        const struct json_value *result, struct arena *arena)
{
    r->ending = ending;
    if (result != NULL)
        r->result = arena_dup(memory->arena, json_write(result, arena));
}

static void note_recent_call(struct memory_of_kafka *memory, struct remembered *r, struct span task,
                             int64_t attempts, int64_t at_ms)
{
    r->at_ms = r->recent && r->at_ms < at_ms ? r->at_ms : at_ms;
    r->recent = true;
    r->attempts = attempts > r->attempts && attempts <= INT32_MAX ? (int32_t)attempts : r->attempts;
    keep_first(memory, &r->task_id, task);
}

static const struct json_value *object_in(const struct broker_record *record, const char *header,
                                          struct arena *arena)
{
    struct span text = header_of(record, header, arena);
    const struct json_value *facts = NULL;
    struct json_error problem;
    return text.n > 0 && json_parse(text, NULL, arena, &facts, &problem) &&
                   json_is(facts, JSON_OBJECT)
               ? facts
               : NULL;
}

// A finished child is also a call of its parent.
static void note_facts(struct memory_of_kafka *memory, struct remembered *r,
                       const struct json_value *facts, struct arena *arena)
{
    r->facts = facts != NULL ? arena_dup(memory->arena, json_write(facts, arena)) : SPAN_NULL;
    if (span_is_null(value_text(facts, "call")))
        return;
    struct remembered *call = remember(memory, value_text(facts, "call"));
    note_recent_call(memory, call, SPAN_NULL, 1, r->at_ms);
    keep_first(memory, &call->tool, SPAN_LIT(INTENT_CHILD_TOOL));
    keep_first(memory, &call->digest, value_text(facts, "digest"));
    keep_first(memory, &call->remote_id, r->task_id);
}

// A result that a parent has received is also the ending of its child.
static void note_child(struct memory_of_kafka *memory, const struct result_event *e,
                       const struct json_value *operation, const struct json_value *facts,
                       struct arena *arena)
{
    struct uuid id;
    int64_t at_ms = 0;
    if (!json_integer(json_get(facts, "at_ms"), &at_ms) ||
        !uuid_parse(value_text(facts, "child"), &id))
        return;
    struct remembered *r = remember(memory, value_text(facts, "child"));
    if (!span_is_null(r->ending))
        return;
    r->is_run = r->recent = r->from_parent = true;
    r->run_id = id;
    r->at_ms = at_ms;
    keep_first(memory, &r->tenant_id, e->tenant_id);
    keep_first(memory, &r->task_id, value_text(operation, "remote_id"));
    keep_ending(memory, r, arena_dup(memory->arena, value_text(facts, "ending")),
                json_get(operation, "result"), arena);
    note_facts(memory, r, facts, arena);
}

static void note_outcome(struct memory_of_kafka *memory, const struct result_event *e,
                         const struct json_value *operation, struct arena *arena)
{
    int64_t attempts = 0;
    if (span_is_null(value_text(operation, "operation_id")) ||
        !json_integer(json_get(operation, "attempts"), &attempts))
        return;
    struct remembered *r = remember(memory, value_text(operation, "operation_id"));
    struct span status = end_of(e->type);
    note_recent_call(memory, r, e->task_id, attempts, e->at_us / 1000);
    keep_first(memory, &r->tool, value_text(operation, "tool_name"));
    keep_first(memory, &r->digest, value_text(operation, "request_digest"));
    if (span_is_null(status)) {
        // A corrected failure stays one; its effect is published as the step's next version.
        if (!span_eq_text(value_text(operation, "status"), "succeeded") ||
            !json_integer(json_get(operation, "revision"), &r->corrected))
            return;
        bool stands = span_eq_text(value_text(json_get(operation, "detail"), "verdict"), "succeeded");
        status = span_of(stands ? "succeeded" : "failed_final");
    }
    if (span_eq_text(status, "unknown"))
        return;
    r->result = SPAN_NULL;
    keep_ending(memory, r, status, json_get(operation, "result"), arena);
    r->remote_id = arena_dup(memory->arena, value_text(operation, "remote_id"));
}

static void note_recent_event(struct memory_of_kafka *memory, const struct result_event *e,
                              const struct broker_record *record, struct arena *arena)
{
    char text[UUID_TEXT_SIZE];
    struct remembered *r = remember(memory, span_of(uuid_format(e->run_id, text)));
    struct span status = end_of(e->type);
    const struct json_value *body;
    struct json_error problem;
    r->recent |= !span_starts_with(e->type, SPAN_LIT("submission."));
    r->rolled_back |= span_eq_text(e->type, "submission.rolled_back");
    if ((span_is_null(status) && !span_eq_text(e->type, "operation.corrected")) ||
        !json_parse(e->body, NULL, arena, &body, &problem))
        return;
    if (json_get(body, "operation") != NULL) {
        note_outcome(memory, e, json_get(body, "operation"), arena);
        note_child(memory, e, json_get(body, "operation"), object_in(record, RESULT_RECOVERY_HEADER, arena), arena);
    } else if (span_starts_with(e->type, SPAN_LIT("run.")) &&
               (span_is_null(r->ending) || r->from_parent)) {
        r->at_ms = e->at_us / 1000;
        r->from_parent = r->rolled_back = false;
        keep_ending(memory, r, span_eq_text(e->type, "run.continued") ? SPAN_LIT("continued") : status,
                    json_get(body, span_eq_text(status, "succeeded") ? "output" : "failure"), arena);
        keep_first(memory, &r->handler, header_of(record, "handler", arena));
        note_facts(memory, r, object_in(record, RESULT_RECOVERY_HEADER, arena), arena);
    }
}

static void note_refusal(struct memory_of_kafka *memory, const struct result_event *e,
                         struct arena *arena)
{
    const struct json_value *body;
    struct json_error problem;
    if (!json_parse(e->body, NULL, arena, &body, &problem))
        return;
    bool joined = json_bool(json_get(json_get(body, "submission"), "joined"));
    const struct json_value *facts = json_get(body, joined ? "submission" : "failure");
    struct span reason = value_text(facts, "reason");
    if (!joined && !span_eq_text(reason, "task_active") &&
        !span_eq_text(reason, "unsettled_operations"))
        return;
    char run[UUID_TEXT_SIZE];
    struct refusal *r = arena_alloc(memory->arena, sizeof *r);
    *r = (struct refusal){.tenant_id = arena_dup(memory->arena, e->tenant_id),
                          .task_id = arena_dup(memory->arena, e->task_id),
                          .source = arena_dup(memory->arena, value_text(facts, "source")),
                          .next = memory->refusals};
    if (joined)
        r->joined = arena_dup(memory->arena, span_of(uuid_format(e->run_id, run)));
    memory->refusals = r;
}

static bool on_result(void *opaque, const struct broker_record *record)
{
    struct memory_of_kafka *memory = opaque;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct result_event event;
    struct json_error problem;
    if (!result_decode(record->value, arena, &event, &problem))
        return true;
    if (span_starts_with(event.type, SPAN_LIT("submission.")) && event.at_us / 1000 >= memory->lost_ms)
        note_refusal(memory, &event, arena);
    if (!event.has_run)
        return true;
    recovery_progress(memory->admin, "reading results", ++memory->events, 0);
    note_run(memory, &event);
    if (event.type.n > 10 && memcmp(event.type.p, "operation.", 10) == 0)
        note_operation(memory, &event, arena);
    if (event.at_us / 1000 >= memory->lost_ms)
        note_recent_event(memory, &event, record, arena);
    return true;
}

static bool on_intent(void *opaque, const struct broker_record *record)
{
    struct memory_of_kafka *memory = opaque;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct intent intent;
    struct json_error problem;
    if (!intent_decode(record->value, arena, &intent, &problem) ||
        (intent.kind == INTENT_CLAIMED && intent.attempt == 0)) // a probe
        return true;
    struct remembered *r = remember(memory, intent.operation_id);
    struct span claimed = header_of(record, INTENT_CLAIMED_HEADER, arena);
    if (intent.kind == INTENT_REGISTERED) {
        intent.attempt = span_eq_text(claimed, INTENT_ACKNOWLEDGED);
    } else {
        intent.tool_name = header_of(record, INTENT_TOOL_HEADER, arena);
        intent.request_digest = header_of(record, INTENT_DIGEST_HEADER, arena);
    }
    keep_first(memory, &r->tool, intent.tool_name);
    keep_first(memory, &r->digest, intent.request_digest);
    const struct json_value *key_options = object_in(record, INTENT_KEY_HEADER, arena);
    if (key_options != NULL)
        keep_first(memory, &r->key_options, json_write(key_options, arena));
    memory->claims += intent.attempt > 0;
    recovery_progress(memory->admin, "reading claims", memory->claims, 0);
    r->attempt = intent.attempt > r->attempt ? intent.attempt : r->attempt;
    if (record->timestamp_ms >= memory->lost_ms)
        note_recent_call(memory, r, header_of(record, INTENT_TASK_HEADER, arena),
                         !span_is_null(claimed), record->timestamp_ms);
    return true;
}

static int by_key(const void *a, const void *b)
{
    struct span x = (*(struct remembered *const *)a)->key, y = (*(struct remembered *const *)b)->key;
    int order = memcmp(x.p, y.p, x.n < y.n ? x.n : y.n);
    return order != 0 ? order : (x.n > y.n) - (x.n < y.n);
}

// In the order of the database's indexes, a batch touches few of their pages.
static void sort(struct memory_of_kafka *memory)
{
    size_t n = 0;
    for (size_t i = 0; i < memory->n_slots; i++)
        if (memory->slots[i] != NULL)
            memory->slots[n++] = memory->slots[i];
    memory->n_slots = n;
    if (n > 0)
        qsort(memory->slots, n, sizeof *memory->slots, by_key);
}

bool memory_of_kafka_read(struct memory_of_kafka *memory, struct admin *admin,
                          int64_t since_ms, int64_t lost_ms,
                          struct broker_error *ret_error)
{
    struct broker *broker = admin->broker;
    const struct config *cfg = admin->cfg;
    char topic[300];
    *memory = (struct memory_of_kafka){.arena = arena_new(), .lost_ms = lost_ms, .admin = admin};
    (void)snprintf(topic, sizeof topic, "%sintents", cfg->topics.prefix);
    if (broker_read_since(broker, topic, since_ms, READ_MS, on_intent, memory, ret_error) !=
        BROKER_OK)
        return false;
    const char **topics = NULL;
    size_t n = 0;
    (void)snprintf(topic, sizeof topic, "%sresults", cfg->topics.prefix);
    if (broker_read_since(broker, topic, since_ms, READ_MS, on_result, memory, ret_error) !=
            BROKER_OK ||
        broker_result_topics(broker, cfg->topics.prefix, METADATA_MS, memory->arena, &topics, &n,
                             ret_error) != BROKER_OK)
        return false;
    for (size_t i = 0; i < n; i++)
        if (strcmp(topics[i], topic) != 0 &&
            broker_read_since(broker, topics[i], since_ms, READ_MS, on_result, memory, ret_error) !=
                BROKER_OK)
            return false;
    sort(memory);
    return true;
}
