#include "fence/calls/live.h"

#include "fence/calls/presence.h"
#include "fence/fence_int.h"

#define REQUEST(name, member) DB_ITEM_AS(name, 0, struct fence_update_request, member)
static const struct db_param update_params[] = {
    REQUEST("run_ids", lease.run_id),
    REQUEST("owners", lease.owner),
    REQUEST("epochs", lease.epoch),
    REQUEST("since", since),
    REQUEST("from", from),
};
#define ROW(member) DB_COLUMN_AS(#member, struct fence_update, row.member)
static const struct db_column update_columns[] = {
    ROW(outcome),
    ROW(run_id),
    ROW(epoch),
    ROW(revision),
    ROW(tenant_id),
    ROW(woke_reason),
    ROW(history_deferred),
    ROW(operations),
    ROW(signals),
    ROW(as_of),
    DB_COLUMN(struct fence_update, may_stay),
    DB_COLUMN(struct fence_update, next_from),
};
static const struct db_call run_updates = DB_CALL("run_updates", update_params, update_columns, 0);

void fence_open_update(const struct fence *f, struct fence_update *update, struct arena *arena)
{
    sealed_open_update(fence_seal(f), &update->row, arena);
}

enum outcome fence_run_updates(struct fence *f, const struct fence_update_request *requests,
                               size_t n, struct arena *arena, struct fence_update **ret)
{
    const struct db_group group = {requests, n};
    size_t row_n = 0;
    enum outcome o = fence_call(f, &run_updates, NULL, &group, arena, (void *)ret, &row_n);
    if (o == OUTCOME_OK && row_n != n)
        return OUTCOME_DB_BUG;
    for (size_t i = 0; o == OUTCOME_OK && i < n; i++)
        fence_open_update(f, &(*ret)[i], arena);
    return o;
}

struct notices_in {
    struct uuid token;
};
static const struct db_param notice_params[] = {DB_SCALAR(struct notices_in, token)};
static const struct db_column notice_columns[] = {
    DB_COLUMN(struct fence_notice, run_id),
    DB_COLUMN(struct fence_notice, cancelled),
};
static const struct db_call take_notices =
    DB_CALL("take_notices", notice_params, notice_columns, 0);

enum outcome fence_take_notices(struct fence *f, struct arena *arena, struct fence_notice **ret,
                                size_t *ret_n)
{
    const struct notices_in in = {presence_token()};
    return fence_call(f, &take_notices, &in, NULL, arena, (void *)ret, ret_n);
}
