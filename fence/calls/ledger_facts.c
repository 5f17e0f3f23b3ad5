// fence/calls/ledger_facts.c: descriptor rows of the calls about facts: questions to remotes, and
// what they, or a callback, say.
#include "fence/calls/ledger.h"
#include "fence/calls/limits.h"

struct questions_in {
    struct span owner;
    struct uuid token;
    int32_t limit;
    int64_t ttl_ms;
    struct db_texts tools;
    bool careful;
};
#define ASK(member) DB_SCALAR(struct questions_in, member)
static const struct db_param questions_params[] = {ASK(owner),  ASK(token), ASK(limit),
                                                   ASK(ttl_ms), ASK(tools), ASK(careful)};
#define ASKED(member) DB_COLUMN(struct ledger_question, member)
static const struct db_column questions_columns[] = {
    ASKED(item),
    ASKED(outcome),
    ASKED(operation_id),
    ASKED(run_id),
    ASKED(tenant_id),
    ASKED(task_id),
    ASKED(tool_name),
    ASKED(request_digest),
    ASKED(request_body),
    ASKED(external_key),
    ASKED(remote_id),
    ASKED(capability),
    ASKED(declaration),
    ASKED(attempt),
    ASKED(attempts_not_sent),
    ASKED(queries),
    ASKED(epoch),
    ASKED(absent_counts),
    ASKED(ttl_ms),
    ASKED(traceparent),
    ASKED(tracestate),
    ASKED(poll_url),
};
static const struct db_call claim_queries =
    DB_CALL("claim_queries", questions_params, questions_columns, 0);

enum outcome ledger_questions(struct fence *lane, struct span owner, struct uuid token,
                              int32_t limit, int64_t ttl_ms, struct db_texts tools,
                              struct arena *arena, struct ledger_question **ret_rows, size_t *ret_n)
{
    const struct questions_in in = {.owner = owner,
                                    .token = token,
                                    .limit = limit,
                                    .ttl_ms = ttl_ms,
                                    .tools = tools,
                                    .careful = fence_is_careful(lane)};
    enum outcome outcome = fence_call(lane, &claim_queries, &in, NULL, arena, ret_rows, ret_n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < *ret_n; i++) {
        struct ledger_question *row = &(*ret_rows)[i];
        row->sealed_why =
            ledger_open(lane, row->operation_id, "request", &row->request_body.text, arena);
    }
    return outcome;
}

#define UNANSWERED(parameter, member) DB_ITEM_AS(parameter, 0, struct ledger_unanswered, member)
static const struct db_param unanswered_params[] = {
    UNANSWERED("operation_ids", operation_id),
    UNANSWERED("owners", owner),
    UNANSWERED("queries", queries),
    UNANSWERED("retry_ms", retry_ms),
    UNANSWERED("evidence", evidence),
    UNANSWERED("at_work", at_work),
    UNANSWERED("remote_ids", remote_id),
    UNANSWERED("poll_urls", poll_url),
};
struct unanswered_out {
    int32_t item;
    enum outcome outcome;
};
static const struct db_column unanswered_columns[] = {DB_COLUMN(struct unanswered_out, item),
                                                      DB_COLUMN(struct unanswered_out, outcome)};
static const struct db_call record_query =
    DB_CALL("record_query", unanswered_params, unanswered_columns, 0);

enum outcome ledger_unanswered(struct fence *lane, const struct ledger_unanswered *items, size_t n,
                               struct arena *arena)
{
    struct ledger_unanswered *sealed = arena_array(arena, n + 1, sizeof *sealed);
    struct span none = SPAN_NULL;
    for (size_t i = 0; i < n; i++) {
        sealed[i] = items[i];
        ledger_seal(lane, items[i].operation_id, &none, &none, &sealed[i].evidence.text, arena);
    }
    const struct db_group group = {.items = sealed, .n = n};
    struct unanswered_out *rows = NULL;
    size_t rows_n = 0;
    return fence_call(lane, &record_query, NULL, &group, arena, &rows, &rows_n);
}

#define FACT(parameter, member) DB_ITEM_AS(parameter, 0, struct ledger_fact, member)
static const struct db_param fact_params[] = {
    FACT("operation_ids", operation_id),
    FACT("attempts", attempt),
    FACT("owners", owner),
    FACT("digests", digest),
    FACT("verdicts", verdict),
    FACT("remote_ids", remote_id),
    FACT("results", result),
    FACT("evidence", evidence),
    FACT("by", by),
    FACT("kept", kept),
};
#define CONVERGED(member) DB_COLUMN(struct ledger_recorded, member)
static const struct db_column fact_columns[] = {
    CONVERGED(item), CONVERGED(outcome), CONVERGED(run_id),
    CONVERGED(woke), CONVERGED(epoch),   CONVERGED(status),
};
static const struct db_call converge = DB_CALL("converge", fact_params, fact_columns, 0);

enum outcome ledger_converge(struct fence *lane, const struct ledger_fact *facts, size_t n,
                             struct arena *arena, struct ledger_recorded **ret_rows, size_t *ret_n)
{
    struct ledger_fact *sealed = arena_array(arena, n + 1, sizeof *sealed);
    for (size_t i = 0; i < n; i++)
        sealed[i] = facts[i];
    enum outcome outcome = ledger_report_amounts(lane, sealed, n, arena);
    if (outcome != OUTCOME_OK)
        return outcome;
    for (size_t i = 0; i < n; i++) {
        ledger_seal(lane, facts[i].operation_id, &sealed[i].result.text, &sealed[i].kept.text,
                    &sealed[i].evidence.text, arena);
    }
    const struct db_group group = {.items = sealed, .n = n};
    return fence_call(lane, &converge, NULL, &group, arena, ret_rows, ret_n);
}

struct held {
    enum outcome outcome;
};
#define HOLD(member) DB_SCALAR(struct ledger_hold, member)
static const struct db_param hold_params[] = {HOLD(tool), HOLD(hold_ms), HOLD(reason)};
static const struct db_column hold_columns[] = {DB_COLUMN(struct held, outcome)};
static const struct db_call tool_hold = DB_CALL("tool_hold", hold_params, hold_columns, 0);

enum outcome ledger_hold_tool(struct fence *lane, const struct ledger_hold *hold,
                              struct arena *arena)
{
    struct held *rows = NULL;
    size_t n = 0;
    return fence_call(lane, &tool_hold, hold, NULL, arena, &rows, &n);
}

struct limited_in {
    struct span operation_id;
    int64_t ms;
};
struct limited_row {
    bool limited;
};
static const struct db_param limited_params[] = {DB_SCALAR(struct limited_in, operation_id),
                                                 DB_SCALAR(struct limited_in, ms)};
static const struct db_column limited_columns[] = {DB_COLUMN(struct limited_row, limited)};
static const struct db_call rate_limited_since =
    DB_CALL("rate_limited_since", limited_params, limited_columns, DB_READ);

bool ledger_rate_limited_since(struct fence *lane, struct span operation_id, int64_t ms,
                               struct arena *arena)
{
    const struct limited_in in = {operation_id, ms};
    struct limited_row *rows = NULL;
    size_t n = 0;
    return fence_call(lane, &rate_limited_since, &in, NULL, arena, &rows, &n) == OUTCOME_OK &&
           n == 1 && rows->limited;
}

static const struct db_param key_hold_params[] = {DB_SCALAR(struct limited_in, operation_id),
                                                  DB_SCALAR_AS("hold_ms", struct limited_in, ms)};
static const struct db_call tool_key_hold = DB_CALL("tool_key_hold", key_hold_params, hold_columns, 0);

enum outcome ledger_hold_key(struct fence *lane, struct span operation_id, int64_t ms,
                             struct arena *arena)
{
    const struct limited_in in = {operation_id, ms};
    struct held *rows = NULL;
    size_t n = 0;
    return fence_call(lane, &tool_key_hold, &in, NULL, arena, &rows, &n);
}

const struct db_call *const ledger_fact_calls[] = {&claim_queries, &record_query, &converge,
                                                   &tool_hold, &rate_limited_since, &tool_key_hold};
const size_t ledger_fact_call_n = COUNT_OF(ledger_fact_calls);
