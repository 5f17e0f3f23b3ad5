// Cancel, retry and signal. Records pass through the decoder of the tasks topic.
#include "admin/runs/control_int.h"

#include "admin/tenants.h"
#include "fence/calls/keyed_events.h"
#include "fence/calls/keys.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/message.h"
#include "schemas/messages/upload.h"

enum { BATCH = 50 };

// The front ends set only the handler and the input.
static struct fence_submit_item start_of(const struct message *m)
{
    return (struct fence_submit_item){.handler = m->handler,
                                      .run_id = uuid_v7(),
                                      .input = {m->input},
                                      .not_before = DB_TIME_NULL,
                                      .deadline = DB_TIME_NULL,
                                      .max_attempts = {m->max_attempts, m->max_attempts == 0},
                                      .labels = {m->labels}};
}

static enum outcome signal_run(struct fence *lane, const struct message *m, struct arena *arena,
                               struct control_answer *ret)
{
    struct fence_signal_item item = fence_signal_item_of(m);
    struct fence_signal_result *r;
    enum outcome outcome =
        m->type == MESSAGE_SIGNAL_OR_START
            ? fence_signal_or_start(lane, &(struct fence_start_item){item, start_of(m)}, 1, arena,
                                    &r)
            : fence_signal(lane, &item, 1, arena, &r);
    if (outcome == OUTCOME_OK)
        *ret = (struct control_answer){.outcome = r->outcome,
                                       .first_outcome = r->first_outcome,
                                       .run_id = r->run_id,
                                       .operations_are = "operations"};
    return outcome;
}

struct admin_reply control_reply(const struct control_answer *a, struct arena *arena)
{
    char run[UUID_TEXT_SIZE];
    uuid_format(a->run_id, run);
    bool has_run = !uuid_is_nil(a->run_id);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "outcome", span_of(outcome_word(a->outcome)));
    json_put_text(b, o, "first_outcome", a->first_outcome);
    json_put_text(b, o, "run_id", has_run ? span_of(run) : SPAN_NULL);
    json_put_text(b, o, "status", a->status);
    if (!span_is_null(a->warning))
        json_put_text(b, o, "warning", a->warning);
    struct json_node *list = json_new_array(b);
    for (size_t i = 0; i < a->operations.n; i++)
        json_push(b, list, json_new_text(b, a->operations.v[i]));
    json_put_node(b, o, a->operations_are, list);
    return admin_reply(a->outcome, b, o, SPAN_NULL);
}

// A pod checks this for records from Kafka. A run of an unknown handler would wait for ever.
static enum outcome check_handler(struct admin *a, struct span handler)
{
    struct fence_known *known = NULL;
    size_t n = 0;
    enum outcome outcome = fence_known(a->lane, SPAN_LIT("handler"), a->arena, &known, &n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < n; i++)
        if (span_eq(known[i].name, handler))
            return OUTCOME_OK;
    return outcome == OUTCOME_OK ? OUTCOME_INVALID : outcome;
}

// Without the fields that only an operator's request has.
static struct span as_record(const struct json_value *request, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *record = json_new_object(b);
    static const char *const omitted[] = {"from", "rollback", "dry_run", "followed_by", "reuse",
                                          "undo", "leave",    "in_bulk", "split",       "no_undo"};
    for (struct json_iter it = json_iter(request); json_next(&it);) {
        size_t i = 0;
        while (i < COUNT_OF(omitted) && !span_eq_text(it.key, omitted[i]))
            i++;
        if (i == COUNT_OF(omitted))
            json_put(b, record, it.key, json_new_copy(b, it.value));
    }
    return json_build(b, record);
}

bool control_decode(struct admin *a, const struct json_value *request, const char *via,
                    const char *by, struct message *ret)
{
    char position[UUID_TEXT_SIZE]; // identifies a record that has no request or signal ID
    uuid_format(uuid_v7(), position);
    struct raw_record raw = {.cluster = span_of(via),
                             .topic = arena_dup(a->arena, span_of(position)),
                             .value = as_record(request, a->arena)};
    struct reject reject;
    const struct message_limits limits = {.max_bytes = UPLOAD_MAX_BYTES};
    if (!message_decode(&raw, &limits, a->arena, ret, &reject)) {
        admin_fail(a, OUTCOME_INVALID, NULL, "%.*s", SPAN_ARG(reject.detail));
        return false;
    }
    if (ret->type == MESSAGE_SUBMIT) {
        admin_fail(a, OUTCOME_INVALID, NULL, "type must be cancel, retry or signal");
        return false;
    }
    ret->source = span_of(arena_printf(a->arena, "%s:%s", via, by));
    return true;
}

enum outcome control_connect(struct admin *a, const char *via)
{
    if (a->lane == NULL)
        CHECK(fence_open(a->cfg, via, 0, &a->lane) == OUTCOME_OK);
    return fence_connect(a->lane, a->cfg->postgres.connect_timeout_ms * 1000);
}

struct admin_reply control_failure(struct admin *a, enum outcome outcome)
{
    const char *fix =
        outcome_class(outcome) == CLASS_UNKNOWN
            ? "check with holdfast show; repeating the command with the same --request-id is safe"
            : "holdfast doctor";
    return admin_fail(a, outcome, fix, "PostgreSQL: %s: %s", outcome_sentence(outcome),
                      fence_error(a->lane));
}

size_t control_send_all(struct admin *a, const char *via, size_t n, control_sender *send,
                        void *context)
{
    size_t sent = 0, batch = BATCH;
    enum outcome outcome = n > 0 ? control_connect(a, via) : OUTCOME_OK;
    while (sent < n && outcome == OUTCOME_OK) {
        size_t count = n - sent < batch ? n - sent : batch;
        outcome = send(a, context, sent, count);
        if (outcome == OUTCOME_OK) {
            sent += count;
        } else if (count > 1 && (fence_may_be_one(a->lane, outcome) || outcome == OUTCOME_DB_BUG)) {
            // One task is locked, or the batch exceeds control.max_batch. Nothing was written.
            batch = 1;
            outcome = OUTCOME_OK;
        }
    }
    if (outcome != OUTCOME_OK)
        control_failure(a, outcome);
    return sent;
}

static struct admin_reply apply_record(struct admin *a, const struct json_value *request,
                                       const char *via, const char *by)
{
    struct message m;
    if (!control_decode(a, request, via, by, &m))
        return a->failure;
    struct control_answer answer;
    enum outcome outcome = control_connect(a, via);
    if (outcome == OUTCOME_OK && m.type == MESSAGE_SIGNAL_OR_START)
        outcome = check_handler(a, m.handler);
    if (outcome == OUTCOME_INVALID)
        return admin_fail(a, outcome, NULL, "no pod ever declared a handler \"%.*s\"",
                          SPAN_ARG(m.handler));
    if (outcome == OUTCOME_OK && m.type == MESSAGE_SIGNAL_OR_START &&
        !admin_may_start(a, m.tenant_id, m.handler, m.input_value))
        return a->failure;
    if (outcome == OUTCOME_OK)
        outcome = signal_run(a->lane, &m, a->arena, &answer);
    return outcome == OUTCOME_OK ? control_reply(&answer, a->arena) : control_failure(a, outcome);
}

static struct admin_reply preview(struct admin *a, struct span type,
                                  const struct json_value *request)
{
    if (span_eq_text(type, "cancel"))
        return admin_cancel_preview(a, request);
    if (!span_eq_text(type, "retry"))
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "only a retry, cancel or rollback has a dry run");
    return json_bool(json_get(request, "split")) ? admin_split(a, request)
                                                 : admin_retry_preview(a, request);
}

static struct admin_reply apply(struct admin *a, struct span type, const struct json_value *request,
                                const char *via, const char *by)
{
    if (span_eq_text(type, "skip"))
        return admin_act(a, &request_skip, admin_run_query(a, request));
    if (span_eq_text(type, "retry"))
        return json_bool(json_get(request, "split")) ? admin_split(a, request)
                                                     : admin_retry_all(a, &request, 1, via, by)[0];
    if (!span_eq_text(type, "cancel"))
        return apply_record(a, request, via, by);
    return json_bool(json_get(request, "rollback"))
               ? admin_cancel_with_rollback(a, request, via, by)
               : admin_cancel_all(a, &request, 1, via, by)[0];
}

struct admin_reply admin_control(struct admin *a, struct span record, const char *via,
                                 const char *by)
{
    const struct json_value *request;
    struct json_error problem;
    if (!json_parse(record, NULL, a->arena, &request, &problem))
        return admin_fail(a, OUTCOME_INVALID, NULL, "%.*s", SPAN_ARG(problem.detail));
    struct span type = value_text(request, "type");
    if (span_eq_text(type, "signal_or_start"))
        type = SPAN_LIT("signal"); // the same API operation
    bool rollback = span_eq_text(type, "rollback") || json_bool(json_get(request, "rollback"));
    if (rollback && json_bool(json_get(request, "no_undo")))
        return admin_fail(a, OUTCOME_INVALID, NULL, "rollback and no_undo exclude each other");
    if (json_bool(json_get(request, "keep")) && json_bool(json_get(request, "resend")))
        return admin_fail(a, OUTCOME_INVALID, NULL, "keep and resend exclude each other");
    if (json_bool(json_get(request, "dry_run")))
        return rollback ? admin_rollback(a, request) : preview(a, type, request);
    const char *action = arena_printf(a->arena, "%.*s%s", SPAN_ARG(type),
                                      json_get(request, "run_id") != NULL ? "Run" : "Task");
    if (!admin_audit_begin(a, a->actor, action, admin_audit_target(a, NULL, request)))
        return a->failure;
    return admin_audit_end(a, rollback && !span_eq_text(type, "cancel")
                                  ? admin_rollback(a, request)
                                  : apply(a, type, request, via, by));
}
