#include "pool/run/give_back_int.h"

#include "base/log.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/journal.h"

/* Thread: commit. */
static void answered(struct commit_request *r)
{
    struct session *s = r->opaque;
    struct pool *p = s->pool;
    if (outcome_class(r->outcome) == CLASS_DONE) {
        log_event(r->outcome == OUTCOME_WAITING ? LOG_WARN : LOG_INFO, "run.given_back",
                  LOG_UUID("run_id", s->run_id), LOG_SPAN("task_id", s->task),
                  LOG_SPAN("handler", s->handler), LOG_OUTCOME(r->outcome));
        hint_others(p, s->run_id, s->epoch + 1);
    } else if (r->outcome == OUTCOME_NO_BUILD) {
        atomic_store(&s->leaving, false);
        s->no_build = true;
        step_push(p, s);
        return;
    } else {
        step_refused(s, r);
    }
    step_end(p, s);
}

/* Stands in for the decision of a program that ignores the run's journal, and would repeat it. */
static struct decision ignored_journal(void)
{
    struct decision d =
        decision_retry(SPAN_LIT("{\"reason\":\"replay_diverged\",\"step\":\"flow.h\","
                                "\"detail\":\"the program ignores the journal of this run; "
                                "rebuild it with the current flow.h\"}"),
                       0);
    d.replays = true;
    return d;
}

/* Whether the run has a call with the intent's name, but none with its version and request. */
static bool changes_call(const struct fence_intent *intent, const struct json_value *operations)
{
    bool named = false;
    for (struct json_iter it = json_iter(operations); json_next(&it);) {
        if (!span_eq(json_text(json_get(it.value, "step_id")), intent->step))
            continue;
        if (span_eq(json_text(json_get(it.value, "operation_id")), intent->operation_id))
            return !span_eq(json_text(json_get(it.value, "request_digest")), intent->digest);
        named = true;
    }
    return named;
}

/* flow.h adds undos to earlier calls by repeating their intents, in a decision without journal
 * entries. Returns the first of these calls that has changed, whose undo would not fit its effect.
 */
static struct span changed_call(const struct session *s, const struct decision *d)
{
    const struct json_value *operations = NULL;
    struct json_error error;
    bool has_undos =
        d->intent_n > 0 && span_eq_text(d->intents[d->intent_n - 1].tool, INTENT_UNDO_TOOL);
    if (!has_undos || !span_is_null(d->journal.text) || span_is_null(s->operations) ||
        !json_parse(s->operations, NULL, s->step, &operations, &error))
        return SPAN_NULL;
    for (size_t i = 0; i < d->intent_n; i++)
        if (changes_call(&d->intents[i], operations))
            return d->intents[i].step;
    return SPAN_NULL;
}

struct span give_back_unfit_undo(struct span call, struct arena *arena)
{
    return span_of(arena_printf(
        arena,
        "{\"reason\":\"replay_diverged\",\"step\":\"%.*s\",\"detail\":\"the code adds an undo "
        "to this call, but no longer has the request that was sent\"}",
        SPAN_ARG(call)));
}

/* Stands in for the decision that adds an undo to such a call. */
static struct decision unfit_undo(struct span call, struct arena *arena)
{
    struct decision d = decision_retry(give_back_unfit_undo(call, arena), 0);
    d.replays = true;
    return d;
}

bool give_back_diverged(struct pool *p, struct session *s, const struct decision *d)
{
    struct arena *arena = s->step;
    bool has_sdk = s->config->kind == HANDLER_WORKER;
    struct span changed = !has_sdk && d->replays ? changed_call(s, d) : SPAN_NULL;
    const struct decision refusal =
        span_is_null(changed) ? ignored_journal() : unfit_undo(changed, arena);
    if (!span_is_null(changed) || (!has_sdk && !d->replays && journal_has_mark(s->journal)))
        d = &refusal;
    if (!(has_sdk || d->replays) || s->no_build)
        return false;
    bool diverged =
        !d->retry_ms.is_null &&
        span_eq_text(decision_failure_field(d->output.text, "reason", arena), "replay_diverged");
    if (!diverged && !(has_sdk && d->incompatible))
        return false;
    char run_id[UUID_TEXT_SIZE];
    struct json_builder *b = json_builder_new(arena);
    struct json_node *query = json_new_object(b);
    json_put_text(b, query, "run", span_of(uuid_format(s->run_id, run_id)));
    json_put_text(b, query, "owner", s->owner);
    json_put_integer(b, query, "epoch", s->epoch);
    if (!has_sdk)
        json_put_bool(b, query, "recheck", true);
    if (diverged)
        json_put_text(b, query, "action", decision_failure_field(d->output.text, "step", arena));
    else
        json_put_bool(b, query, "input", true);
    if (span_eq_text(decision_failure_field(d->output.text, "reason", arena), "invalid_input"))
        json_put_bool(b, query, "task_input", true);
    if (p->cfg->n_keys == 0) { /* these are stored in plaintext */
        json_put_text(b, query, "step", decision_failure_field(d->output.text, "step", arena));
        json_put_text(b, query, "detail", decision_failure_field(d->output.text, "detail", arena));
    } else {
        struct span sealed = seal_value(fence_seal(p->sweep_fence), d->output.text,
                                        seal_run_place(s->run_id, "output", arena), arena);
        json_put_text(b, query, "failure", sealed);
    }
    atomic_store(&s->leaving, true);
    s->commit = (struct commit_request){
        .run_id = s->run_id,
        .owner = s->owner,
        .epoch = s->epoch,
        .revision = s->revision,
        .give_back = true,
        .divergence = json_build(b, query),
        .prefiltered = s->prefiltered,
        .arena = arena,
        .done = answered,
        .opaque = s,
    };
    commit_push(p->commits[s->run_id.b[15] % COMMIT_LANES], &s->commit);
    return true;
}
