/* The built-in handler kind `plan`, which also executes call records. */
#include "base/log.h"
#include "pool/handlers/handler_int.h"

static struct fence_intent *intents_of(const struct plan_decision *plan, struct arena *arena)
{
    struct fence_intent *intents = arena_array(arena, plan->intent_n + 1, sizeof(*intents));
    for (size_t i = 0; i < plan->intent_n; i++) {
        const struct plan_intent *from = &plan->intents[i];
        intents[i] = (struct fence_intent){
            .operation_id = from->operation_id,
            .step = from->step,
            .version = from->version,
            .tool = from->tool,
            .digest = from->digest,
            .body = {from->body},
            .capability = from->capability,
            .declaration = {from->declaration},
            .external_key = from->external_key,
        };
    }
    return intents;
}

/* While a tool is being rolled out, another pod declares it. */
static void leave_to_others(struct pool *p, struct session *s, const struct plan_decision *plan)
{
    struct span detail = decision_failure_field(plan->result, "detail", s->step);
    if (left_add(p->left, s->run_id, plan->open ? CLOCK_SECOND : LEFT_US, detail))
        log_event(LOG_ERROR, "step.left_to_others", LOG_UUID("run_id", s->run_id),
                  LOG_SPAN("task_id", s->task), LOG_INT("epoch", s->epoch),
                  LOG_SPAN("detail", detail));
    step_release(p, s);
}

static void evaluate_plan(struct pool *p, struct session *s)
{
    struct arena *arena = session_step(s);
    struct plan_run run = {.tenant = s->tenant,
                           .run_id = s->run_id,
                           .first_run_id = s->first_run_id,
                           .input = s->input,
                           .operations = s->operations,
                           .memo = s->history != NULL ? &s->history->plan : NULL,
                           .is_call = config_is_call_handler(s->config)};
    struct plan_decision plan;
    size_t tool_n;
    const struct plan_tool *tools = directory_tools(p, s, arena, &tool_n);
    plan_evaluate(&run, tools, tool_n, arena, &plan);
    struct decision d = decision_empty("plan");
    switch (plan.next) {
    case PLAN_WAIT:
        d.intents = intents_of(&plan, arena);
        d.intent_n = plan.intent_n;
        d.wait_for = plan.wait_for;
        d.wait_n = plan.wait_n;
        d.wait_mode = plan.wait_n == 0 ? SPAN_NULL
                      : plan.wait_all  ? SPAN_LIT("all")
                                       : SPAN_LIT("any");
        d.release = true;
        d.keep = true;
        break;
    case PLAN_SUCCEEDED:
        d = decision_succeed(plan.result);
        break;
    case PLAN_FAILED:
        d = decision_fail(plan.result);
        break;
    case PLAN_UNABLE:
        leave_to_others(p, s, &plan);
        return;
    }
    step_decide(p, s, &d);
}

/* Evaluating a plan never waits, so only the pod's overall limit applies. */
static size_t plan_slots(const struct pool *p, const struct config_handler *config)
{
    (void)config;
    return (size_t)p->cfg->pool.max_running;
}

const struct handler_kind plan_handler_kind = {
    .runs_on_worker = true,
    .slots = plan_slots,
    .start = evaluate_plan,
};
