// outbox/adapters/mcp/mcp_judge.c: what an MCP server's answer means for the ledger. Only a
// complete result without isError is a success; what its errors mean is declared (tool_errors,
// honest_errors) and otherwise unknown: code that ran may have acted before it failed.
#include "outbox/adapters/mcp/mcp_int.h"

#include "base/text.h"
#include "base/transit.h"
#include "schemas/messages/omitted.h"

enum meaning {
    MEANS_DONE,
    MEANS_ERROR, // isError: the tool ran, and says that it failed
    MEANS_TASK,
    MEANS_INPUT,   // it wants to know more: a person's business, never answered by us
    MEANS_NOTHING, // not what was promised
};

static const struct json_value *task_of(const struct json_value *result)
{
    const struct json_value *nested = json_get(result, "task"); // 2025-11-25
    return nested != NULL ? nested : result;
}

// The structured content, if the tool takes one of its type as the result; otherwise NULL.
static const struct json_value *structured_of(const struct config_tool *tool,
                                              const struct json_value *result)
{
    const struct json_value *v = json_get(result, "structuredContent");
    bool any = tool->structured_content == STRUCTURED_ANY && !json_is(v, JSON_NULL);
    return any || json_is(v, JSON_OBJECT) ? v : NULL;
}

static enum meaning meaning_of(const struct config_tool *tool, const struct json_value *result)
{
    struct span type = json_text(json_get(result, "resultType"));
    bool names_task = json_is(json_get(task_of(result), "taskId"), JSON_STRING);
    if (span_eq_text(type, "task") || (span_is_null(type) && json_get(result, "task") != NULL)) {
        return names_task ? MEANS_TASK : MEANS_NOTHING;
    }
    if (span_eq_text(type, "input_required")) {
        return MEANS_INPUT;
    }
    bool has_content =
        json_is(json_get(result, "content"), JSON_ARRAY) || structured_of(tool, result) != NULL;
    if ((!span_is_null(type) && !span_eq_text(type, "complete")) || !has_content) {
        return MEANS_NOTHING;
    }
    return json_bool(json_get(result, "isError")) ? MEANS_ERROR : MEANS_DONE;
}

// What is kept of a result: its structured content; without one {"content":[…]}.
static const struct json_value *kept_of(const struct config_tool *tool,
                                        const struct json_value *result, struct arena *arena)
{
    const struct json_value *structured = structured_of(tool, result);
    if (structured != NULL) {
        return structured;
    }
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_copy(b, o, "content", json_get(result, "content"));
    return json_seal(b, o);
}

static struct span failure(const char *name, const struct json_value *v, struct arena *arena)
{
    struct span text = judge_storable(v, SPAN_LIT("null"), arena);
    return span_of(arena_printf(arena, "{\"%s\":%.*s}", name, SPAN_ARG(text)));
}

static int64_t poll_ms(const struct json_value *task)
{
    const struct json_value *given = json_get(task, "pollIntervalMs");
    double ms = json_number(json_is(given, JSON_NUMBER) ? given : json_get(task, "pollInterval"));
    return ms < 0 ? 0 : ms < 3600000 ? (int64_t)ms : 3600000;
}

// ---- of a call ----

static void note(struct dispatch *d, const char *reading)
{
    d->evidence = evidence_with(d->evidence, "reading", span_of(reading), d->arena);
}

static void judge_tool_error(struct dispatch *d, const struct config_tool *tool,
                             const struct json_value *result)
{
    note(d, "tool_error");
    switch (tool->tool_errors) {
    case TOOL_ERRORS_UNKNOWN:
        judge_unknown(d, 0);
        return;
    case TOOL_ERRORS_FINAL:
        d->verdict = VERDICT_FAILED_FINAL;
        d->result = failure("tool_error", kept_of(tool, result, d->arena), d->arena);
        return;
    case TOOL_ERRORS_NOT_ACTED:
        judge_not_sent(d, 0);
        return;
    }
}

static void judge_result(struct dispatch *d, const struct config_tool *tool,
                         const struct json_value *result)
{
    switch (meaning_of(tool, result)) {
    case MEANS_DONE: {
        const struct json_value *kept = kept_of(tool, result, d->arena);
        d->verdict = VERDICT_SUCCEEDED;
        d->remote_id = judge_remote_id(kept, d->claim.declaration.text, &d->evidence, d->arena);
        struct span text = judge_storable(kept, SPAN_LIT(OMITTED_RESULT), d->arena);
        if (text.n > (size_t)tool->max_response_bytes) {
            judge_oversized(d);
        } else {
            d->result = text;
        }
        return;
    }
    case MEANS_ERROR:
        judge_tool_error(d, tool, result);
        return;
    case MEANS_TASK:
        note(d, "task");
        d->remote_id = judge_bounded_id(json_text(json_get(task_of(result), "taskId")),
                                        &d->evidence, d->arena);
        d->remote_id = arena_dup(d->arena, d->remote_id);
        d->verdict = VERDICT_UNKNOWN;
        d->taken = d->accepted = true;
        d->retry_ms = poll_ms(task_of(result));
        return;
    case MEANS_INPUT:
        note(d, "input_required");
        judge_unknown(d, 0);
        return;
    case MEANS_NOTHING:
        note(d, "not_as_promised");
        judge_unknown(d, 0);
        return;
    }
}

// Errors by which a server refuses before it executes, if it is honest.
enum { PARSE = -32700, INVALID_REQUEST = -32600, NO_METHOD = -32601, BAD_PARAMETERS = -32602 };
enum { NO_VERSION = -32022, NO_CAPABILITY = -32021 };

static void judge_error(struct dispatch *d, const struct config_tool *tool,
                        const struct json_value *error)
{
    int64_t code = 0;
    note(d, "error");
    bool known = json_integer(json_get(error, "code"), &code) && tool->honest_errors;
    if (known && code == BAD_PARAMETERS) {
        d->verdict = VERDICT_FAILED_FINAL;
        d->result = failure("error", error, d->arena);
    } else if (known && (code == PARSE || code == INVALID_REQUEST || code == NO_METHOD ||
                         code == NO_VERSION || code == NO_CAPABILITY)) {
        judge_not_sent(d, 0);
    } else {
        judge_unknown(d, 0);
    }
}

static void judge_status(struct dispatch *d, const struct config_tool *tool,
                         const struct mcp_reply *reply)
{
    if (reply->no_session && config_status_in(&tool->final_statuses, reply->status)) {
        note(d, "no_session"); // of a session that ended nothing is executed
        judge_not_sent(d, 0);
    } else if (config_status_in(&tool->final_statuses, reply->status)) {
        d->verdict = VERDICT_FAILED_FINAL;
        d->result = span_of(arena_printf(d->arena, "{\"status\":%d}", reply->status));
    } else {
        judge_unknown(d, reply->retry_after_ms);
    }
}

void mcp_judge(struct dispatch *d, const struct config_tool *tool, const struct mcp_reply *reply)
{
    d->evidence = reply->evidence;
    const struct json_value *result = json_get(reply->message, "result");
    if (!reply->may_have_been_sent) {
        judge_not_sent(d, 0);
    } else if (!reply->whole) {
        judge_unknown(d, 0);
    } else if (result != NULL) {
        judge_result(d, tool, result);
    } else if (reply->status < 500 && // a gateway's word, not the server's
               (config_status_in(&tool->not_acted_statuses, reply->status) ||
                judge_is_turned_away(tool, reply->status, reply->retry_after_ms))) {
        judge_not_sent(d, reply->retry_after_ms);
    } else if (reply->message != NULL && !reply->no_session) {
        judge_error(d, tool, json_get(reply->message, "error"));
    } else {
        judge_status(d, tool, reply);
    }
    if (d->verdict == VERDICT_FAILED_FINAL && d->result.n > VALUE_MAX_BYTES) {
        d->result = SPAN_LIT(OMITTED_FAILURE);
    }
}

// ---- of a task ----

static void found(struct question *q, enum finding finding, const char *reading)
{
    q->finding = finding;
    q->evidence = evidence_with(q->evidence, "reading", span_of(reading), q->arena);
}

static void task_done(struct question *q, const struct json_value *result)
{
    switch (meaning_of(q->declared, result)) {
    case MEANS_DONE:
        found(q, FOUND_SUCCEEDED, "completed");
        q->result = judge_storable(kept_of(q->declared, result, q->arena), SPAN_LIT(OMITTED_RESULT), q->arena);
        return;
    case MEANS_ERROR:
        found(q, q->declared->tool_errors == TOOL_ERRORS_FINAL ? FOUND_FAILED : FOUND_NOTHING,
              "tool_error");
        q->result = failure("tool_error", kept_of(q->declared, result, q->arena), q->arena);
        return;
    case MEANS_TASK:
    case MEANS_INPUT:
    case MEANS_NOTHING:
        found(q, FOUND_NOTHING, "not_as_promised");
        return;
    }
}

static void start(struct question *q, const struct mcp_reply *reply)
{
    q->evidence = reply->evidence;
    q->finding = FOUND_NOTHING;
    q->remote_id = q->row.remote_id;
    q->retry_ms =
        (struct db_int){.v = reply->retry_after_ms, .is_null = reply->retry_after_ms == 0};
}

bool mcp_judge_task(struct question *q, const struct mcp_reply *reply)
{
    start(q, reply);
    const struct json_value *task = task_of(json_get(reply->message, "result"));
    if (!reply->whole || task == NULL) { // not known any more is no word about what it did
        return false;
    }
    struct span status = json_text(json_get(task, "status"));
    struct span id = json_text(json_get(task, "taskId"));
    int64_t wait_ms = poll_ms(task);
    if (wait_ms > 0) {
        q->retry_ms = (struct db_int){.v = wait_ms};
    }
    if (!span_eq(id, q->row.remote_id)) {
        found(q, FOUND_NOTHING, "another_task");
    } else if (span_eq_text(status, "working")) {
        found(q, FOUND_PENDING, "working");
    } else if (span_eq_text(status, "input_required")) {
        found(q, FOUND_PENDING, "input_required");
    } else if (span_eq_text(status, "completed") && json_get(task, "result") != NULL) {
        task_done(q, json_get(task, "result"));
    } else if (span_eq_text(status, "failed") && json_get(task, "error") != NULL) {
        found(q, q->declared->tool_errors == TOOL_ERRORS_FINAL ? FOUND_FAILED : FOUND_NOTHING,
              "failed");
        q->result = failure("error", json_get(task, "error"), q->arena);
    } else if (span_eq_text(status, "completed") || span_eq_text(status, "failed")) {
        return true;
    } else { // cancelled, or a word that nobody knows: it may have acted before
        found(q, FOUND_NOTHING, "not_completed");
    }
    return false;
}

void mcp_judge_task_result(struct question *q, const struct mcp_reply *reply)
{
    start(q, reply);
    const struct json_value *result = json_get(reply->message, "result");
    if (reply->whole && result != NULL) {
        task_done(q, result);
    }
}
