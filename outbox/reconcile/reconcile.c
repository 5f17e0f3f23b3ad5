// outbox/reconcile/reconcile.c: thread `reconcile`. Asks remotes what became of operations in
// doubt, many at once on one loop of its own, and takes what they say to the ledger, which decides
// what it is worth.
//
// Several reconcilers do not meet: a question is claimed. A remote that does not answer holds its
// own few places only. What is not asked here: the same key again (claim_unknown, by thread claim),
// and what a person must decide.
#include "outbox/reconcile/reconcile_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/stop_point.h"
#include "fence/calls/idle.h"
#include "fence/poll_filter.h"
#include "outbox/adapters/adapter.h"
#include "outbox/adapters/mcp/mcp_int.h"
#include "outbox/dispatch/undone_int.h"
#include "outbox/reconcile/undo_int.h"
#include "schemas/messages/omitted.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/tool_key.h"

enum {
    QUESTIONS_PER_TOOL = 32, // in flight, per pod
    QUESTIONS_AT_ONCE = 256,
    CONNECT_MS = 500,
    TRIES = 3,
    IDLE_POLL_MS = 1000,
    LATE_MS = 60000, // for so long, a tool has had more questions due than it could ask
};

struct reconciler {
    struct outbox *outbox;
    struct fence *lane;
    struct arena *arena; // of one round
    struct http_client *http;
    struct question *answered;
    size_t answered_n;
    int64_t look_us;
    bool has_more; // some tool has questions_due_us
    struct poll poll;
};

static bool is_stopping(const struct reconciler *r)
{
    return atomic_load(&r->outbox->stop_claiming);
}

// ---- asking ----

static void answered(struct question *q)
{
    struct reconciler *r = q->outbox->reconciler;
    q->evidence = mask_evidence(q->outbox->config, q->tool->config, q->evidence, q->arena);
    metric_add(METRIC_QUERIES, LABELS(q->tool->config->name, finding_word(q->finding)), 1);
    q->tool->questions--;
    q->next = r->answered;
    r->answered = q;
    r->answered_n++;
}

static void on_answer(void *opaque, const struct http_answer *answer)
{
    struct question *q = opaque;
    if (answer->fault == HTTP_FAULT_CANCELLED) { // the pod stops: its claim runs out, and it is
        arena_free(q->arena);                    // asked again
        return;
    }
    oauth_note_response(q->outbox->oauth, q->declared, answer->status, answer->took_us);
    struct arena *own = query_begin(q);
    query_judge(q, answer);
    query_end(q, own);
    answered(q);
}

static void end_unasked(struct question *q, struct span evidence)
{
    q->finding = FOUND_NOTHING;
    q->evidence = evidence;
    q->retry_ms = (struct db_int){.is_null = true};
    answered(q);
}

static void not_asked(struct question *q, const char *why)
{
    end_unasked(q, evidence_of_fault("not_asked", why, q->arena));
}

// No later query can be sent either. lacks_query_address() in SQL reads the field "lacks".
static void lacks_address(struct question *q, const char *why)
{
    struct span evidence = evidence_of_fault("not_asked", why, q->arena);
    end_unasked(q, evidence_with(evidence, "lacks", SPAN_LIT("address"), q->arena));
}

// A task of an MCP server is asked about where it was made.
static bool is_task(const struct question *q)
{
    return q->tool->config->kind == TOOL_MCP && q->declared->query_url[0] == '\0' &&
           !span_is_null(q->row.remote_id);
}

static void take_mcp_answers(struct reconciler *r)
{
    for (struct question *q; (q = queue_pop(r->outbox->mcp_answered, 0)) != NULL;) {
        answered(q);
    }
}

static void ask(struct reconciler *r, struct question *q)
{
    const struct config_tool *tool = q->declared;
    if (span_is_null(q->row.external_key)) {
        not_asked(q, "the tool's key_secret differs from the one used for the operation's key");
        return;
    }
    if (is_task(q)) {
        mcp_ask(r->outbox->mcp, q);
        return;
    }
    if (!span_is_null(q->row.sealed_why)) { // what was found could not be compared with it
        not_asked(q, arena_dup_text(q->arena, q->row.sealed_why));
        return;
    }
    if (tool->lookup) {
        struct span why = undone_load(r->outbox, r->lane, q->tool, q->row.operation_id,
                                      q->row.declaration.text, q->arena, &q->undone);
        if (span_is_null(why)) {
            worker_lookup(q);
        } else {
            not_asked(q, arena_dup_text(q->arena, why));
        }
        return;
    }
    const char *url = query_url(tool, &q->row, q->arena);
    if (url == NULL) {
        if (tool->query_url[0] != '\0')
            lacks_address(q, "its remote_id is not known");
        else if (tool->poll_header[0] != '\0')
            lacks_address(q, "no usable URL came in poll_header");
        else if (q->tool->config->kind == TOOL_MCP)
            lacks_address(q, "the server returned no task ID");
        else
            not_asked(q, "this pod has no query_url");
        return;
    }
    const struct http_identities who = {.operation_id = tool->key_length > 0 ? q->row.external_key
                                                                             : q->row.operation_id,
                                        .run_id = q->row.run_id,
                                        .epoch = q->row.epoch,
                                        .traceparent = q->row.traceparent,
                                        .tracestate = q->row.tracestate};
    struct http_header_list list = http_tool_headers(r->outbox->oauth, tool, &who, q->arena);
    if (list.no_token != NULL) {
        not_asked(q, list.no_token);
        return;
    }
    int64_t claim_ms = r->outbox->config->dispatch.claim_ttl_ms;
    struct http_request request = {
        .method = "GET",
        .url = url,
        .headers = list.headers,
        .headers_n = list.n,
        .body = SPAN_LIT(""),
        .connect_timeout_ms = tool->connect_timeout_ms,
        .timeout_ms = tool->timeout_ms < claim_ms ? tool->timeout_ms : claim_ms,
        .send_before_us = q->until_us,
        .late_after_us = q->until_us,
        .max_response_bytes = judge_envelope_bytes(tool),
    };
    request.url = http_tool_unmasked_url(tool, &request, q->arena);
    if (http_tool_start(r->http, tool, &request, on_answer, q) != OUTCOME_OK) {
        not_asked(q, "the tool's query_url or headers cannot be used");
    }
}

static struct question *question_new(struct reconciler *r, const struct ledger_question *row,
                                     struct tool *tool, struct span owner, int64_t asked_us)
{
    struct arena *arena = arena_new();
    struct question *q = arena_alloc(arena, sizeof *q);
    *q = (struct question){.arena = arena,
                           .outbox = r->outbox,
                           .tool = tool,
                           .owner = arena_dup(arena, owner),
                           .row = *row};
    struct ledger_question *c = &q->row;
    struct span *const texts[] = {
        &c->operation_id, &c->tool_name,  &c->request_digest,    &c->external_key,
        &c->remote_id,    &c->capability, &c->request_body.text, &c->declaration.text,
        &c->traceparent,  &c->tracestate, &c->sealed_why,
        &c->tenant_id,    &c->task_id,    &c->poll_url,
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        *texts[i] = arena_dup(arena, *texts[i]);
    }
    q->declared = tool_declared(tool->config, c->declaration.text, arena);
    c->external_key = tool_key(q->declared, c->external_key, arena);
    q->until_us = asked_us + row->ttl_ms * CLOCK_MS;
    q->result = SPAN_LIT("null");
    q->remote_id = SPAN_NULL;
    tool->questions++;
    return q;
}

// A tool that has got all of its share probably has more.
static void note_share(struct reconciler *r, struct tool *tool, bool filled)
{
    int64_t now_us = clock_mono_us();
    if (!filled || tool->questions_due_us == 0) {
        tool->questions_due_us = filled ? now_us : 0;
    } else if (now_us - tool->questions_due_us > LATE_MS * CLOCK_MS) {
        tool->questions_due_us = now_us;
        log_event(LOG_WARN, "reconcile.polls_late", LOG_TEXT("tool", tool->config->name));
    }
    r->has_more |= filled;
}

// The rows of one tool are adjacent.
static void note_shares(struct reconciler *r, const struct worker_build *build,
                        const struct span *tools, size_t n, int32_t limit,
                        const struct ledger_question *rows, size_t rows_n)
{
    for (size_t i = 0, row = 0; i < n; i++) {
        size_t first = row;
        while (row < rows_n && span_eq(rows[row].tool_name, tools[i])) {
            row++;
        }
        struct tool *tool = tools_of_build(r->outbox, build, tools[i]);
        if (tool != NULL) {
            note_share(r, tool, (row - first) * n >= (size_t)limit);
        }
    }
}

static void claim(struct reconciler *r, const struct worker_build *build, const struct span *tools,
                  size_t n, int32_t limit)
{
    struct span owner = r->outbox->session;
    if (build != NULL) { // as in claim_ask(), so that the ledger knows which build asks
        owner = span_of(arena_printf(r->arena, "%.*s/%s", SPAN_ARG(owner), build->token));
    }
    struct ledger_question *rows = NULL;
    size_t rows_n = 0;
    int64_t asked_us = clock_mono_us();
    enum outcome outcome = ledger_questions(
        r->lane, owner, uuid_v4(), limit, r->outbox->config->dispatch.claim_ttl_ms,
        (struct db_texts){.v = tools, .n = n}, r->arena, &rows, &rows_n);
    if (outcome != OUTCOME_OK || rows_n > 0) {
        poll_release(&r->poll);
    }
    note_shares(r, build, tools, n, limit, rows, outcome == OUTCOME_OK ? rows_n : 0);
    if (outcome != OUTCOME_OK) { // what it may have claimed is due again when its time is over
        log_event(LOG_WARN, "reconcile.claim_failed", LOG_OUTCOME(outcome),
                  LOG_TEXT("detail", fence_error(r->lane)));
        return;
    }
    for (size_t i = 0; i < rows_n; i++) {
        struct tool *tool = rows[i].outcome == OUTCOME_CLAIMED
                                ? tools_of_build(r->outbox, build, rows[i].tool_name)
                                : NULL;
        if (tool != NULL) {
            STOP_POINT("reconcile.after_claim");
            ask(r, question_new(r, &rows[i], tool, owner, asked_us));
        }
    }
}

// Whether there is something to ask is what operations were registered with, not today's file.
// Tools without a question in flight share one call; one with some gets a call of its own, cut to
// its room: so a remote that does not answer takes no place of another.
static void look_for_build(struct reconciler *r, struct tool *const *tools, size_t n)
{
    const struct worker_build *build = tools[0]->build;
    struct span *wide = arena_array(r->arena, n, sizeof *wide);
    size_t wide_n = 0;
    for (size_t i = 0; i < n; i++) {
        const struct tool *tool = tools[i];
        struct span name = span_of(tool->config->name);
        if (tool->questions == 0) {
            wide[wide_n++] = name;
        } else if (tool->questions < QUESTIONS_PER_TOOL) {
            claim(r, build, &name, 1, (int32_t)(QUESTIONS_PER_TOOL - tool->questions));
        } else {
            poll_release(&r->poll);
        }
    }
    if (wide_n > 0) {
        size_t limit = wide_n * QUESTIONS_PER_TOOL;
        claim(r, build, wide, wide_n,
              (int32_t)(limit < QUESTIONS_AT_ONCE ? limit : QUESTIONS_AT_ONCE));
    }
}

static void look(struct reconciler *r)
{
    size_t n;
    struct tool **tools = tools_served(r->outbox, r->arena, &n);
    for (size_t from = 0, to = 0; from < n; from = to) {
        while (to < n && tools[to]->build == tools[from]->build) {
            to++;
        }
        look_for_build(r, tools + from, to - from);
    }
}

// Between two looks, a tool with a backlog asks again as soon as half of its questions are answered.
static void refill(struct reconciler *r)
{
    if (!r->has_more || is_stopping(r)) {
        return;
    }
    r->has_more = false;
    size_t n;
    struct tool **tools = tools_served(r->outbox, r->arena, &n);
    for (size_t i = 0; i < n; i++) {
        const struct tool *tool = tools[i];
        struct span name = span_of(tool->config->name);
        if (tool->questions_due_us != 0 && tool->questions <= QUESTIONS_PER_TOOL / 2) {
            claim(r, tool->build, &name, 1, (int32_t)(QUESTIONS_PER_TOOL - tool->questions));
        }
        r->has_more |= tool->questions_due_us != 0;
    }
}

// ---- what they said ----

// A word that the ledger will take as a fact. "None" is one only when this question was late
// enough.
static bool is_fact(const struct question *q)
{
    switch (q->finding) {
    case FOUND_SUCCEEDED:
    case FOUND_FAILED:
        return true;
    case FOUND_ABSENT:
        return q->row.absent_counts;
    case FOUND_FOREIGN:
    case FOUND_PENDING:
    case FOUND_NOTHING:
        return false;
    }
    return false;
}

static void note_foreign(const struct question *q)
{
    if (q->finding == FOUND_FOREIGN) {
        log_event(LOG_ERROR, "reconcile.foreign", LOG_SPAN("operation_id", q->row.operation_id),
                  LOG_UUID("run_id", q->row.run_id), LOG_TEXT("tool", q->tool->config->name),
                  LOG_SPAN("evidence", mask_for_log(q->evidence, q->arena)));
    }
}

static enum outcome record_facts(struct reconciler *r, struct question *const *items, size_t n)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct ledger_fact *facts = arena_array(arena, n, sizeof *facts);
    for (size_t i = 0; i < n; i++) {
        const struct question *q = items[i];
        facts[i] = (struct ledger_fact){
            .operation_id = q->row.operation_id,
            .attempt = {.is_null = true},
            .owner = q->owner,
            .digest = q->row.request_digest,
            .verdict = span_of(finding_word(q->finding)),
            .remote_id = q->remote_id,
            .result = {q->finding == FOUND_ABSENT ? SPAN_NULL : q->result},
            .evidence = {q->evidence},
            .by = SPAN_LIT("query"),
            .kept = {mask_result(r->outbox->config, q->tool->config, q->result, arena)},
        };
    }
    struct ledger_recorded *rows = NULL;
    size_t rows_n = 0;
    enum outcome outcome = ledger_converge(r->lane, facts, n, arena, &rows, &rows_n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < rows_n; i++) {
        size_t at = (size_t)rows[i].item - 1;
        if (rows[i].item >= 1 && at < n) {
            converged_note(items[at]->tool->config->name, &facts[at], &rows[i]);
        }
    }
    converged_wake(r->outbox, rows, rows_n, arena);
    return outcome;
}

static enum outcome record_unanswered(struct reconciler *r, struct question *const *items, size_t n)
{
    struct ledger_unanswered *told = arena_array(r->arena, n, sizeof *told);
    for (size_t i = 0; i < n; i++) {
        struct question *q = items[i];
        note_foreign(q);
        told[i] = (struct ledger_unanswered){
            .operation_id = q->row.operation_id,
            .owner = q->owner,
            .queries = q->row.queries,
            .retry_ms = q->retry_ms,
            .evidence = {evidence_with(q->evidence, "finding", span_of(finding_word(q->finding)),
                                       q->arena)},
            .at_work = q->finding == FOUND_PENDING,
            .remote_id = q->finding == FOUND_PENDING ? q->remote_id : SPAN_NULL,
            .poll_url = q->poll_url,
        };
    }
    return ledger_unanswered(r->lane, told, n, r->arena);
}

typedef enum outcome record_fn(struct reconciler *, struct question *const *, size_t);

static void forget(struct question *const *items, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        question_free(items[i]);
    }
}

// A fact whose body the ledger does not take is a fact without its body.
static bool give_way(struct question *q)
{
    if (!is_fact(q) || q->bare) {
        return false;
    }
    q->bare = true;
    q->remote_id = judge_bounded_id(q->remote_id, &q->evidence, q->arena);
    q->evidence = evidence_not_storable(q->evidence, "result", q->result, q->arena);
    q->result = span_of(q->finding == FOUND_SUCCEEDED ? OMITTED_RESULT : "null");
    return true;
}

// A question is free again when its claim runs out, so what cannot be recorded may be let go.
static void record(struct reconciler *r, record_fn *fn, struct question *const *items, size_t n)
{
    for (unsigned tries = 0;; tries++) {
        enum outcome outcome = n == 0 ? OUTCOME_OK : fn(r, items, n);
        if (outcome == OUTCOME_OK) {
            forget(items, n);
            return;
        }
        // Another schema, or a login that is refused, is no fault of the data.
        bool hopeless = outcome == OUTCOME_ITEM_ERROR || outcome == OUTCOME_DB_BUG;
        bool one = hopeless || fence_may_be_one(r->lane, outcome);
        if (one && n > 1) {
            for (struct fence_part part = {0}; fence_split(outcome, n, &part);) {
                record(r, fn, items + part.at, part.n);
            }
            return;
        }
        if (hopeless && give_way(items[0])) {
            continue;
        }
        if ((one && outcome != OUTCOME_DB_RETRY) || tries >= TRIES || is_stopping(r)) {
            log_event(LOG_ERROR, "reconcile.record_given_up", LOG_INT("items", n),
                      LOG_SPAN("operation_id", items[0]->row.operation_id), LOG_OUTCOME(outcome),
                      LOG_TEXT("detail", fence_error(r->lane)));
            forget(items, n);
            return;
        }
        (void)!fence_again(r->lane, CONNECT_MS * CLOCK_MS);
    }
}

static void record_answered(struct reconciler *r)
{
    size_t n = r->answered_n;
    if (n == 0) {
        return;
    }
    struct question **facts = arena_array(r->arena, n, sizeof *facts);
    struct question **others = arena_array(r->arena, n, sizeof *others);
    size_t facts_n = 0, others_n = 0;
    for (struct question *q = r->answered; q != NULL; q = q->next) {
        if (is_fact(q)) {
            facts[facts_n++] = q;
        } else {
            others[others_n++] = q;
        }
    }
    r->answered = NULL;
    r->answered_n = 0;
    STOP_POINT("reconcile.before_record");
    for (size_t from = 0, to = 0; from < facts_n; from = to) {
        for (size_t bytes = 0; to < facts_n && bytes < FENCE_STATEMENT_BYTES; to++) {
            if (facts[to]->spool.n > 0) {
                facts[to]->result = spool_load(&facts[to]->spool);
            }
            bytes += facts[to]->result.n;
        }
        record(r, record_facts, facts + from, to - from);
    }
    record(r, record_unanswered, others, others_n);
    relay_notify(r->outbox->relay);
}

// ---- the thread ----

static void round_of(struct reconciler *r, struct undoing *undoing)
{
    arena_reset(r->arena);
    undo_look(undoing, r->arena);
    failing_tools_report(r->outbox, r->lane, r->arena);
    int64_t now = clock_mono_us();
    if (now >= r->look_us) {
        int64_t interval_us = r->outbox->config->dispatch.interval_ms * CLOCK_MS;
        if (poll_admit(&r->poll, "queries", interval_us) &&
            !fence_operations_idle(r->lane, r->arena)) {
            look(r);
        }
        r->look_us = now + interval_us;
    }
    refill(r);
    record_answered(r); // what could not be asked at all
    int64_t wait_us = r->look_us - clock_mono_us();
    if (wait_us > IDLE_POLL_MS * CLOCK_MS) {
        wait_us = IDLE_POLL_MS * CLOCK_MS;
    }
    http_client_poll(r->http, wait_us > 0 ? wait_us : 0);
    take_mcp_answers(r);
    record_answered(r);
}

void *reconcile_thread(void *argument)
{
    struct outbox *outbox = argument;
    struct reconciler r = {.outbox = outbox, .arena = arena_new()};
    outbox->reconciler = &r;
    r.http = outbox->query_http;
    CHECK(fence_open_essential(outbox->config, "reconcile", 0, &r.lane) == OUTCOME_OK);
    struct undoing undoing = {.outbox = outbox, .lane = r.lane};
    while (!is_stopping(&r)) {
        round_of(&r, &undoing);
    }
    http_client_cancel(r.http);
    worker_lookups_abandon(outbox);
    queue_close(outbox->mcp_answered);
    take_mcp_answers(&r);
    record_answered(&r);
    undo_end(&undoing);
    fence_close(r.lane);
    arena_free(r.arena);
    return NULL;
}

void reconcile_wake(struct outbox *outbox)
{
    http_client_wake(outbox->query_http);
}
