#include "fence/calls/idle.h"

struct waiting_in {
    struct span kind;
};

struct waiting_row {
    bool waiting;
};

static const struct db_param params[] = {DB_SCALAR(struct waiting_in, kind)};
static const struct db_column columns[] = {DB_COLUMN(struct waiting_row, waiting)};
const struct db_call work_waiting = DB_CALL("work_waiting", params, columns, DB_READ);

static bool is_idle(struct fence *f, struct span kind, struct arena *arena)
{
    if (!fence_is_connected(f))
        return false;
    const struct waiting_in in = {kind};
    struct waiting_row *rows = NULL;
    size_t n = 0;
    return fence_call(f, &work_waiting, &in, NULL, arena, &rows, &n) == OUTCOME_OK && n == 1 &&
           !rows->waiting;
}

bool fence_runs_idle(struct fence *f, struct arena *arena)
{
    return is_idle(f, SPAN_LIT("runs"), arena);
}

bool fence_operations_idle(struct fence *f, struct arena *arena)
{
    return is_idle(f, SPAN_LIT("operations"), arena);
}

bool fence_pool_idle(struct fence *f, struct arena *arena)
{
    return is_idle(f, SPAN_LIT("pool"), arena);
}

bool fence_sweep_idle(struct fence *f, struct arena *arena)
{
    return is_idle(f, SPAN_LIT("sweep"), arena);
}
