#include "fence/calls/presence.h"

#include <pthread.h>
#include <string.h>

struct presence_in {
    struct uuid token;
    struct span pod;
    int32_t backend_pid;
    int64_t grace_ms;
};

struct presence_row {
    bool registered;
};

static const struct db_param token_params[] = {DB_SCALAR(struct presence_in, token)};
static const struct db_param join_params[] = {
    DB_SCALAR(struct presence_in, token),
    DB_SCALAR(struct presence_in, pod),
    DB_SCALAR(struct presence_in, backend_pid),
    DB_SCALAR(struct presence_in, grace_ms),
};
static const struct db_column row_columns[] = {DB_COLUMN(struct presence_row, registered)};
static const struct db_column report_columns[] = {
    DB_COLUMN(struct presence_report, dead),
    DB_COLUMN(struct presence_report, wait_ms),
};
static const struct db_call call_join = DB_CALL("presence_join", join_params, row_columns, 0);
static const struct db_call call_leave = DB_CALL("presence_leave", token_params, row_columns, 0);
static const struct db_call call_check = DB_CALL("presence_check", token_params, report_columns, 0);

static struct uuid process_id;

static void init_process_id(void)
{
    process_id = uuid_v4();
}

struct uuid presence_token(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, init_process_id);
    struct uuid token = uuid_v4();
    memcpy(token.b, process_id.b, sizeof(token.b) / 2);
    return token;
}

static enum outcome fetch_row(struct fence *f, const struct db_call *call, struct presence_in in,
                              struct arena *arena, void *ret)
{
    void *rows = NULL;
    size_t n = 0;
    in.token = presence_token();
    enum outcome o = fence_call(f, call, &in, NULL, arena, &rows, &n);
    if (o != OUTCOME_OK)
        return o;
    if (n != 1)
        return OUTCOME_DB_BUG;
    memcpy(ret, rows, call->columns[0].stride);
    return OUTCOME_OK;
}

enum outcome presence_join(struct fence *f, struct span pod, int64_t grace_ms, struct arena *arena,
                           bool *ret_registered)
{
    if (!fence_is_connected(f))
        return OUTCOME_DB_DOWN;
    struct presence_in in = {.pod = pod, .backend_pid = fence_backend_pid(f), .grace_ms = grace_ms};
    struct presence_row row = {false};
    enum outcome o = fetch_row(f, &call_join, in, arena, &row);
    *ret_registered = row.registered;
    return o;
}

enum outcome presence_leave(struct fence *f, struct arena *arena)
{
    struct presence_row row;
    return fetch_row(f, &call_leave, (struct presence_in){0}, arena, &row);
}

enum outcome presence_check(struct fence *f, struct arena *arena, struct presence_report *ret)
{
    return fetch_row(f, &call_check, (struct presence_in){0}, arena, ret);
}

enum outcome presence_check_schema(struct fence *f)
{
    static const struct db_call *const calls[] = {&call_join, &call_leave, &call_check};
    return fence_check(f, calls, COUNT_OF(calls));
}
