// outbox/adapters/exec_judge.c: what a program is told, and what its end means for the ledger.
#include "outbox/adapters/exec_int.h"

#include "base/environment.h"
#include "base/text.h"

static void set(const char **at, struct arena *arena, const char *name, struct span value)
{
    *at = arena_printf(arena, "%s=%.*s", name, (int)value.n, span_is_null(value) ? "" : value.p);
}

const char *const *exec_server_environment(const struct config_tool *tool, struct arena *arena)
{
    size_t m = 0;
    const char **made = environment_inherited(tool->env, 1, arena, &m);
    set(&made[m], arena, "HOLDFAST_CREDENTIAL", span_of(config_tool_credential(tool, arena)));
    return made;
}

const char *const *exec_environment(const struct dispatch *d)
{
    enum { OURS = 8 };
    size_t m = 0;
    const char **made = environment_inherited(d->declared->env, OURS, d->arena, &m);
    const struct ledger_claimed *c = &d->claim;
    char run_id[UUID_TEXT_SIZE];
    set(&made[m++], d->arena, "HOLDFAST_OPERATION_ID", d->shown_id);
    set(&made[m++], d->arena, "HOLDFAST_KEY", c->external_key);
    set(&made[m++], d->arena, "HOLDFAST_RUN_ID", span_of(uuid_format(c->run_id, run_id)));
    made[m++] = arena_printf(d->arena, "HOLDFAST_EPOCH=%lld", (long long)c->epoch);
    made[m++] = arena_printf(d->arena, "HOLDFAST_ATTEMPT=%d", c->attempt);
    set(&made[m++], d->arena, "HOLDFAST_TRACEPARENT", c->traceparent);
    set(&made[m++], d->arena, "HOLDFAST_CREDENTIAL",
        span_of(config_tool_credential(d->tool->config, d->arena)));
    return made;
}

static void judge_exit(struct dispatch *d, const struct config_tool *tool,
                       const struct program_end *end)
{
    const struct json_value *body = NULL;
    struct json_error error;
    bool is_json = !end->too_large && json_parse(end->output, NULL, d->arena, &body, &error);
    struct span result = is_json ? json_write(body, d->arena) : SPAN_LIT("null");
    if (config_status_in(&tool->not_acted_exits, end->exit_code)) {
        judge_not_sent(d, 0);
    } else if (config_status_in(&tool->final_exits, end->exit_code)) {
        d->verdict = VERDICT_FAILED_FINAL;
        d->result = span_of(arena_printf(d->arena, "{\"exit\":%d,\"body\":%.*s}", end->exit_code,
                                         SPAN_ARG(result)));
    } else {
        judge_unknown(d, 0);
    }
}

void exec_judge(struct dispatch *d, const struct config_tool *tool, const struct program_end *end)
{
    bool flooded = end->too_large && end->exit_code <= 0;
    const struct evidence_output seen = {
        .fault = !end->spawned        ? "not_started"
                 : flooded            ? "too_large"
                 : end->timed_out     ? "timeout"
                 : end->exit_code < 0 ? "killed"
                                      : "none",
        .may_have_been_sent = end->spawned,
        .took_us = end->took_us,
        .exit_code = end->exit_code,
        .detail = end->detail,
        .output = end->output,
    };
    d->evidence = evidence_of_output(&seen, d->arena);
    if (!end->spawned) {
        judge_not_sent(d, 0);
    } else if (end->timed_out || end->exit_code < 0) {
        judge_unknown(d, 0);
    } else if (flooded && tool->response != RESPONSE_IGNORE) {
        judge_oversized(d);
    } else if (end->exit_code == 0) {
        judge_output(d, judge_read(tool->response, end->output, true, d->arena));
    } else {
        judge_exit(d, tool, end);
    }
}
