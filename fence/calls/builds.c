#include "fence/calls/builds.h"

#include <unistd.h>

#include "base/clock.h"
#include "fence/calls/documents.h"

enum { REPLAY_WAIT_MS = 3000, REPLAY_POLL_MS = 25 };

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column columns[] = {DB_COLUMN(struct document_row, document)};
static const struct db_call call_run = DB_CALL("give_back_run", params, columns, 0);
static const struct db_call call_call = DB_CALL("give_back_call", params, columns, 0);
static const struct db_call call_report = DB_CALL("build_report", params, columns, 0);
static const struct db_call call_failing = DB_CALL("report_failing", params, columns, 0);
static const struct db_call call_admit = DB_CALL("admit_build", params, columns, 0);
static const struct db_call call_replay = DB_CALL("replay_before_cancel", params, columns, 0);
const struct db_call query_services = DB_CALL("admin_services", params, columns, DB_READ);
const struct db_call move_names = DB_CALL("admin_move_names", params, columns, 0);
const struct db_call release_service = DB_CALL("admin_release_service", params, columns, 0);
const struct db_call query_builds = DB_CALL("admin_builds", params, columns, DB_READ);
const struct db_call ramp_build = DB_CALL("admin_ramp_build", params, columns, 0);
const struct db_call promote_build = DB_CALL("admin_promote_build", params, columns, 0);
const struct db_call move_runs = DB_CALL("admin_move_runs", params, columns, 0);

static enum outcome ask(struct fence *f, const struct db_call *call, struct span query,
                        struct arena *arena, const struct json_value **ret)
{
    const struct document_in in = {{query}};
    struct document_row *rows;
    struct json_error error;
    size_t n;
    enum outcome o = fence_call(f, call, &in, NULL, arena, (void *)&rows, &n);
    if (o == OUTCOME_OK && (n != 1 || !json_parse(rows->document.text, NULL, arena, ret, &error)))
        return OUTCOME_DB_BUG;
    return o;
}

static enum outcome give_back(struct fence *f, const struct db_call *call, struct span query,
                              struct arena *arena, enum outcome *ret)
{
    static const enum outcome verdicts[] = {OUTCOME_RELEASED, OUTCOME_WAITING, OUTCOME_NO_BUILD,
                                            OUTCOME_NOT_HOLDER};
    const struct json_value *document = NULL;
    enum outcome o = ask(f, call, query, arena, &document);
    if (o != OUTCOME_OK)
        return o;
    for (size_t i = 0; i < COUNT_OF(verdicts); i++)
        if (span_eq_text(json_text(json_get(document, "outcome")), outcome_word(verdicts[i]))) {
            *ret = verdicts[i];
            return OUTCOME_OK;
        }
    return OUTCOME_DB_BUG;
}

enum outcome builds_give_back_run(struct fence *f, struct span query, struct arena *arena,
                                  enum outcome *ret)
{
    return give_back(f, &call_run, query, arena, ret);
}

enum outcome builds_give_back_call(struct fence *f, struct span query, struct arena *arena,
                                   enum outcome *ret)
{
    return give_back(f, &call_call, query, arena, ret);
}

enum outcome builds_report(struct fence *f, struct span query, struct arena *arena,
                           const struct json_value **ret)
{
    return ask(f, &call_report, query, arena, ret);
}

enum outcome builds_admit(struct fence *f, struct span query, struct arena *arena,
                          const struct json_value **ret)
{
    return ask(f, &call_admit, query, arena, ret);
}

enum outcome builds_report_failing(struct fence *f, struct span query, struct arena *arena,
                                   const struct json_value **ret)
{
    return ask(f, &call_failing, query, arena, ret);
}

static struct span replay_query(const struct fence_cancel_item *items, size_t n, bool wake,
                                struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *query = json_new_object(b), *runs = json_new_array(b);
    for (size_t i = 0; i < n; i++) {
        char id[UUID_TEXT_SIZE];
        struct json_node *target = json_new_object(b);
        json_put_text(b, target, "tenant", items[i].of.tenant);
        json_put_text(b, target, "task", items[i].of.task);
        if (!items[i].run_id.is_null)
            json_put_text(b, target, "run", span_of(uuid_format(items[i].run_id.v, id)));
        json_push(b, runs, target);
    }
    json_put_node(b, query, "runs", runs);
    json_put_bool(b, query, "wake", wake);
    return json_build(b, query);
}

enum outcome
builds_replay_before_cancel(struct fence *f, const struct fence_cancel_item *items, size_t n,
                            void (*on_ready)(void *context, struct uuid run, int64_t epoch),
                            void *context)
{
    int64_t deadline_us = clock_deadline_us(REPLAY_WAIT_MS * CLOCK_MS);
    for (bool wake = true;; wake = false) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        const struct json_value *reply = NULL;
        enum outcome o = ask(f, &call_replay, replay_query(items, n, wake, arena), arena, &reply);
        if (o != OUTCOME_OK)
            return o;
        for (struct json_iter it = json_iter(json_get(reply, "woken")); json_next(&it);) {
            struct uuid run;
            if (on_ready != NULL && uuid_parse(json_text(json_get(it.value, "run")), &run))
                on_ready(context, run, (int64_t)json_number(json_get(it.value, "epoch")));
        }
        if (json_number(json_get(reply, "replaying")) <= 0 || clock_mono_us() >= deadline_us)
            return OUTCOME_OK;
        usleep(REPLAY_POLL_MS * CLOCK_MS);
    }
}
