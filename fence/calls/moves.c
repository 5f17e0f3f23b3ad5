#include "fence/calls/moves.h"

#include "fence/fence_int.h"

enum outcome fence_move_lease(struct fence *f, const struct fence_session *to,
                              struct fence_move move, struct arena *arena,
                              struct fence_acquired **ret_row)
{
    move.owner = to->owner;
    move.token = to->token;
    move.ttl_ms = to->ttl_ms;
    move.handlers = (struct db_texts){to->handlers, to->handler_n, false};
    size_t n = 0;
    enum outcome o = fence_call(f, &call_move_lease, &move, NULL, arena, (void *)ret_row, &n);
    if (o != OUTCOME_OK)
        return o;
    sealed_open_acquired(fence_seal(f), *ret_row, n, arena);
    return n == 1 ? o : OUTCOME_DB_BUG;
}

struct kept_row {
    int32_t kept;
};

static const struct db_param keep_params[] = {
    DB_ITEM_AS("operation_ids", 0, struct fence_kept_claim, operation_id),
    DB_ITEM_AS("owners", 0, struct fence_kept_claim, owner),
    DB_ITEM_AS("ttl_ms", 0, struct fence_kept_claim, ttl_ms),
};
static const struct db_column keep_columns[] = {DB_COLUMN(struct kept_row, kept)};
static const struct db_call call_keep = DB_CALL("keep_claims", keep_params, keep_columns, 0);

enum outcome fence_keep_claims(struct fence *f, const struct fence_kept_claim *claims, size_t n,
                               struct arena *arena)
{
    const struct db_group group = {claims, n};
    struct kept_row *rows = NULL;
    return n == 0 ? OUTCOME_OK : fence_call(f, &call_keep, NULL, &group, arena, (void *)&rows, &n);
}

struct lingering_row {
    bool busy;
};

static const struct db_param lingering_params[] = {
    DB_ITEM_AS("run_ids", 0, struct fence_lingering_run, run_id),
    DB_ITEM_AS("epochs", 0, struct fence_lingering_run, epoch),
    DB_ITEM_AS("executing", 0, struct fence_lingering_run, executing),
    DB_SCALAR(struct fence_renew_in, ttl_ms),
};
static const struct db_column lingering_columns[] = {DB_COLUMN(struct lingering_row, busy)};
static const struct db_call call_lingering =
    DB_CALL("report_lingering_runs", lingering_params, lingering_columns, 0);

enum outcome fence_report_lingering_runs(struct fence *f, const struct fence_lingering_run *runs,
                                         size_t n, int64_t ttl_ms)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct fence_renew_in in = {.ttl_ms = ttl_ms};
    const struct db_group group = {runs, n};
    struct lingering_row *row = NULL;
    enum outcome o = fence_call(f, &call_lingering, &in, &group, arena, (void *)&row, &n);
    return o == OUTCOME_OK && n == 1 && row->busy ? OUTCOME_BUSY : o;
}
