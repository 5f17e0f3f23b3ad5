#include "pool/run/continuation_int.h"

#include "base/log.h"
#include "base/metric.h"
#include "base/problems.h"
#include "pool/ingest/replay_int.h"
#include "pool/pool_int.h"
#include "schemas/messages/run_id.h"

enum { WARN_BYTES = 24 << 20 }; // leaves room for four of the largest values

static struct span state_only(struct span checkpoint, struct arena *arena)
{
    const struct json_value *parsed;
    struct json_error error;
    const struct json_limits limits = {.any_number = true};
    if (span_is_null(checkpoint) || !json_parse(checkpoint, &limits, arena, &parsed, &error) ||
        json_get(parsed, "$state") == NULL)
        return SPAN_NULL;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *kept = json_new_object(b);
    json_put_copy(b, kept, "$state", json_get(parsed, "$state"));
    return json_build(b, kept);
}

void continuation_decide(const struct session *s, struct decision *d, struct span input,
                         struct arena *arena)
{
    struct span checkpoint = span_is_null(d->checkpoint.text) ? s->checkpoint : d->checkpoint.text;
    const struct pool *p = s->pool;
    struct span seed = p != NULL ? replay_seed(p->replay, s->run_id, arena) : SPAN_LIT("");
    d->word = "continue_as_new";
    d->finish = SPAN_LIT("succeeded");
    d->successor = (struct fence_successor){.run_id = run_id_of_successor(s->run_id, seed, arena),
                                            .input = input,
                                            .checkpoint = state_only(checkpoint, arena)};
}

void continuation_note_size(const struct session *s, struct decision *d)
{
    size_t loaded = s->history != NULL ? (size_t)s->history->bytes : s->operations.n;
    size_t bytes = s->live.replays ? s->operations.n + s->journal.n : loaded + s->live.bytes;
    d->large |=
        !s->live.warned && span_is_null(d->finish) && bytes + d->journal.text.n > WARN_BYTES;
}

void continuation_committed(struct session *s, const struct commit_request *r)
{
    if (r->outcome != OUTCOME_OK)
        return;
    const char *handler = s->config != NULL ? s->config->name : "plan";
    if (!span_is_null(r->decision.successor.input)) {
        hint_run(s->pool, r->decision.successor.run_id, 1, s->handler);
        if (span_eq_text(r->decision.finish, "failed")) {
            metric_add(METRIC_FAILED_LINKS, LABELS(handler), 1);
            problem_note("run.turn_failed", LOG_TEXT("handler", handler),
                         LOG_UUID("run_id", s->run_id));
        }
    }
    s->live.warned |= r->decision.large;
    if (!span_eq_text(r->code, "history_large"))
        return;
    metric_add(METRIC_LARGE_HISTORIES, LABELS(handler), 1);
    log_event(LOG_WARN, "run.history_large", LOG_UUID("run_id", s->run_id),
              LOG_SPAN("task_id", s->task), LOG_SPAN("handler", s->handler),
              LOG_TEXT("detail", "the run's history has passed 24 MiB, of at most 96 MiB; use "
                                 "continue_as_new, or store large results elsewhere"));
}
