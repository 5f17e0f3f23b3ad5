// outbox/adapters/mcp/mcp_call.c: a claim as a tools/call, and a question about a task as tasks/get
// (and, before 2026-07-28, tasks/result).
#include "outbox/adapters/mcp/mcp_int.h"

#include "base/clock.h"
#include "base/metric.h"

enum { A_DAY_MS = 86400000 };
// During a rolling deploy, lists and calls reach different replicas. With the default back-off, this
// many attempts take about seven minutes.
enum { REFUSED_ATTEMPTS = 13 };

// The declaration, with operation_argument as the place of the key.
static const struct config_tool *with_argument(const struct config_tool *declared,
                                               struct arena *arena)
{
    if (declared->operation_argument[0] == '\0') {
        return declared;
    }
    struct config_tool *tool = arena_alloc(arena, sizeof *tool);
    *tool = *declared;
    tool->key_field = arena_printf(arena, "/%s", tool->operation_argument);
    return tool;
}

static bool asks_for_tasks(const struct config_tool *tool)
{
    return tool->query_url[0] == '\0' && (tool->capability == CAPABILITY_QUERY || tool->query);
}

// ---- a call ----

static void give_to_settle(struct dispatch *d)
{
    CHECK(queue_force_push(d->outbox->to_settle, d));
}

// A call whose headers the server has refused, while the tools are listed again.
struct refused_call {
    struct mcp_job job;
    struct dispatch *d;
    struct span headers; // see mcp_http_mirrored()
    int64_t refused_us;
};

static struct span mirrored_now(struct dispatch *d, const struct mcp_server *server)
{
    const struct json_value *arguments = NULL;
    struct json_error error;
    bool mirrors =
        server->facts.mirrored_n > 0 && json_parse(d->body, NULL, d->arena, &arguments, &error);
    return mcp_http_mirrored(server, mirrors ? arguments : NULL, d->arena);
}

static void end_refused(struct dispatch *d, const char *detail)
{
    d->evidence = evidence_with(d->evidence, "detail", span_of(detail), d->arena);
    give_to_settle(d);
}

static void compare_headers(struct mcp_job *job, struct mcp_server *server)
{
    struct refused_call *call = job->opaque;
    struct dispatch *d = call->d;
    if (!span_eq(call->headers, mirrored_now(d, server))) {
        judge_not_sent(d, 0);
        end_refused(d, "the server's tool now has other headers, with which the call is resent");
    } else if (server->listed_us < call->refused_us) {
        server->facts_until_us = 0;
        mcp_server_take(server, job);
    } else if (d->claim.attempts_not_sent + 1 < REFUSED_ATTEMPTS) {
        judge_not_sent(d, 0);
        end_refused(d, "the server refused the headers that its list of tools asks for");
    } else {
        d->verdict = VERDICT_FAILED_FINAL;
        d->result = SPAN_LIT("{\"status\":400,\"error\":{\"code\":-32020,\"message\":\"the server "
                             "refused the headers that its list of tools asks for\"}}");
        end_refused(d, "the server refused the headers that its list of tools asks for");
    }
}

static void on_not_listed(struct mcp_job *job, const char *fault, const char *why, const char *said)
{
    struct dispatch *d = ((struct refused_call *)job->opaque)->d;
    (void)fault, (void)said;
    judge_not_sent(d, 0);
    end_refused(d, why);
}

static void list_again(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    struct dispatch *d = x->opaque;
    struct refused_call *call = arena_alloc(d->arena, sizeof *call);
    *call = (struct refused_call){.job = {.outbox = d->outbox,
                                          .tool = d->tool->config,
                                          .until_us = dispatch_send_before_us(d),
                                          .ready = compare_headers,
                                          .refused = on_not_listed,
                                          .opaque = call},
                                  .d = d,
                                  .headers = x->mirrored,
                                  .refused_us = clock_mono_us()};
    d->evidence = reply->evidence;
    mcp_server_take(x->server, &call->job);
}

static void on_called(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    struct dispatch *d = x->opaque;
    const char *name = d->tool->config->name;
    if (reply->may_have_been_sent) {
        metric_add(METRIC_OPERATIONS_SENT, LABELS(name), 1);
        metric_observe(METRIC_TOOL_SECONDS, LABELS(name), (double)reply->took_us / 1e6);
    }
    if (reply->wrong_headers) {
        list_again(x, reply);
        return;
    }
    struct arena *own = judge_begin(d);
    mcp_judge(d, d->declared, reply);
    judge_end(d, own);
    if (reply->no_session) {
        mcp_server_lost(x->server, x->session);
    }
    if (supervised_running(&x->server->process)) { // the one that was asked
        if (d->verdict == VERDICT_UNKNOWN && !span_is_null(d->remote_id)) {
            mcp_task_made(&x->server->stdio, d->claim.operation_id, d->remote_id);
        } else if (reply->may_have_been_sent && !reply->whole) {
            mcp_late_keep(x, d);
        }
    }
    give_to_settle(d);
}

static void put_identities(const struct dispatch *d, struct mcp_draft *draft)
{
    const struct ledger_claimed *c = &d->claim;
    char run_id[UUID_TEXT_SIZE];
    json_put_text(draft->b, draft->meta, "holdfast/operation-id", d->shown_id);
    json_put_text(draft->b, draft->meta, "holdfast/key", c->external_key);
    json_put_text(draft->b, draft->meta, "holdfast/request-digest", c->request_digest);
    json_put_text(draft->b, draft->meta, "holdfast/run-id",
                  span_of(uuid_format(c->run_id, run_id)));
    json_put_integer(draft->b, draft->meta, "holdfast/epoch", c->epoch);
    json_put_integer(draft->b, draft->meta, "holdfast/attempt", c->attempt);
    if (!span_is_null(c->traceparent)) {
        json_put_text(draft->b, draft->meta, "traceparent", c->traceparent);
    }
    if (!span_is_null(c->tracestate)) {
        json_put_text(draft->b, draft->meta, "tracestate", c->tracestate);
    }
}

static struct span call_text(const struct dispatch *d, const struct config_tool *tool,
                             const struct mcp_server *server, int64_t id)
{
    bool tasks = asks_for_tasks(tool);
    struct mcp_draft draft = mcp_draft(server->revision, tasks, d->arena);
    put_identities(d, &draft);
    json_put_text(draft.b, draft.params, "name", span_of(mcp_tool_name(server->tool)));
    json_put_raw(draft.b, draft.params, "arguments", d->body);
    if (tasks && server->revision == MCP_2025_11_25 && server->facts.may_make_tasks) {
        json_put_node(draft.b, draft.params, "task", json_new_object(draft.b));
    }
    return mcp_request_text(&draft, id, "tools/call", d->arena);
}

// The server's own hint takes the repetition away that the declaration allows: until a person looks
// at it. A remote that can be asked goes on being asked.
static bool is_lowered(struct dispatch *d, const struct config_tool *tool,
                       const struct mcp_server *server)
{
    if (!judge_is_repeated(d) || !mcp_facts_lower(&server->facts, tool)) {
        return false;
    }
    d->verdict = VERDICT_NOT_SENT;
    d->evidence = evidence_of_fault("hint",
                                    "the server says that this tool is not idempotent "
                                    "(idempotentHint is false): its key is not repeated",
                                    d->arena);
    d->retry_ms = tool->query ? d->outbox->config->dispatch.retry_max_ms : A_DAY_MS;
    give_to_settle(d);
    return true;
}

static void on_ready(struct mcp_job *job, struct mcp_server *server)
{
    struct dispatch *d = job->opaque;
    const struct config_tool *tool = d->declared;
    if (is_lowered(d, tool, server)) {
        return;
    }
    const struct json_value *arguments = NULL;
    struct json_error error;
    const struct ledger_claimed *c = &d->claim;
    struct mcp_exchange *x = arena_alloc(d->arena, sizeof *x);
    *x = (struct mcp_exchange){
        .server = server,
        .arena = d->arena,
        .id = ++server->last_id,
        .method = "tools/call",
        .name = mcp_tool_name(server->tool),
        .who = {.key = c->external_key,
                .operation_id = d->shown_id,
                .run_id = c->run_id,
                .epoch = c->epoch,
                .traceparent = c->traceparent,
                .tracestate = c->tracestate},
        .deadline_us = clock_deadline_us(d->declared->timeout_ms * CLOCK_MS),
        .send_before_us = dispatch_send_before_us(d),
        .late_after_us = dispatch_until_us(d),
        .max_bytes = judge_envelope_bytes(server->tool),
        .own_connection = span_eq_text(c->capability, "none"),
        .copies_reply = true,
        .done = on_called,
        .opaque = d,
    };
    if (server->facts.mirrored_n > 0 && json_parse(d->body, NULL, d->arena, &arguments, &error)) {
        x->arguments = arguments;
    }
    x->mirrored = mcp_http_mirrored(server, x->arguments, d->arena);
    x->text = call_text(d, tool, server, x->id);
    mcp_send(x);
}

// A server's words stand where they are sealed.
static struct span refusal(const char *fault, const char *why, const char *said,
                           struct arena *arena)
{
    struct span evidence = evidence_of_fault(fault, why, arena);
    return said[0] == '\0' ? evidence : evidence_with(evidence, "seen", span_of(said), arena);
}

static void on_refused(struct mcp_job *job, const char *fault, const char *why, const char *said)
{
    struct dispatch *d = job->opaque;
    d->evidence = refusal(fault, why, said, d->arena);
    judge_not_sent(d, 0);
    give_to_settle(d);
}

struct mcp_job *mcp_call_job(struct dispatch *d)
{
    if (!adapter_make_body(d, with_argument(d->declared, d->arena))) {
        return NULL;
    }
    struct mcp_job *job = arena_alloc(d->arena, sizeof *job);
    *job = (struct mcp_job){.outbox = d->outbox,
                            .tool = d->tool->config,
                            .until_us = dispatch_send_before_us(d),
                            .ready = on_ready,
                            .refused = on_refused,
                            .opaque = d};
    return job;
}

// ---- a question ----

// Once nobody waits for it any more, it is forgotten: the question is asked again.
static void answer(struct question *q)
{
    struct outbox *outbox = q->outbox; // once pushed, the question is another thread's
    if (!queue_force_push(outbox->mcp_answered, q)) {
        question_free(q);
        return;
    }
    http_client_wake(outbox->query_http);
}

typedef void question_fn(struct mcp_exchange *x, const struct mcp_reply *reply);

static void ask_for(struct question *q, struct mcp_server *server, const char *method,
                    question_fn *done)
{
    struct mcp_exchange *x = arena_alloc(q->arena, sizeof *x);
    struct mcp_draft draft = mcp_draft(server->revision, true, q->arena);
    json_put_text(draft.b, draft.params, "taskId", q->row.remote_id);
    *x = (struct mcp_exchange){
        .server = server,
        .arena = q->arena,
        .id = ++server->last_id,
        .method = method,
        .name = arena_dup_text(q->arena, q->row.remote_id),
        .who = {.operation_id =
                    q->declared->key_length > 0 ? q->row.external_key : q->row.operation_id,
                .run_id = q->row.run_id,
                .epoch = q->row.epoch,
                .traceparent = q->row.traceparent,
                .tracestate = q->row.tracestate},
        .deadline_us = clock_deadline_us(server->tool->timeout_ms * CLOCK_MS),
        .send_before_us = q->until_us,
        .late_after_us = q->until_us,
        .max_bytes = judge_envelope_bytes(server->tool),
        .copies_reply = true,
        .done = done,
        .opaque = q,
    };
    x->text = mcp_request_text(&draft, x->id, method, q->arena);
    mcp_send(x);
}

static void on_result(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    struct question *q = x->opaque;
    struct arena *own = query_begin(q);
    mcp_judge_task_result(q, reply);
    query_end(q, own);
    answer(q);
}

static void on_task(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    struct question *q = x->opaque;
    struct mcp_server *server = x->server;
    struct arena *own = query_begin(q);
    bool done = mcp_judge_task(q, reply);
    query_end(q, own);
    if (reply->no_session) {
        mcp_server_lost(server, x->session);
    }
    if (done && server->state == MCP_OPEN) {
        ask_for(q, server, "tasks/result", on_result);
    } else {
        answer(q);
    }
}

static void on_question_refused(struct mcp_job *job, const char *fault, const char *why,
                                const char *said)
{
    struct question *q = job->opaque;
    q->finding = FOUND_NOTHING;
    q->evidence = refusal(fault, why, said, q->arena);
    q->retry_ms = (struct db_int){.is_null = true};
    answer(q);
}

static void on_question_ready(struct mcp_job *job, struct mcp_server *server)
{
    struct question *q = job->opaque;
    if (mcp_is_http(server) ||
        mcp_task_is_ours(&server->stdio, q->row.operation_id, q->row.remote_id)) {
        ask_for(q, server, "tasks/get", on_task);
    } else {
        on_question_refused(job, "no_session",
                            "the server process that created the task has exited or belongs to another pod", "");
    }
}

struct mcp_job *mcp_question_job(struct question *q)
{
    struct mcp_job *job = arena_alloc(q->arena, sizeof *job);
    *job = (struct mcp_job){.outbox = q->outbox,
                            .tool = q->tool->config,
                            .until_us = q->until_us,
                            .ready = on_question_ready,
                            .refused = on_question_refused,
                            .opaque = q};
    return job;
}
