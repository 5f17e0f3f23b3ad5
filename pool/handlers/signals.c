#include "pool/handlers/signals_int.h"

static bool until_waited(const struct session *s)
{
    return s->config != NULL && s->config->signals == SIGNALS_UNTIL_WAITED;
}

struct span signals_awaited(const struct session *s, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *signals;
    struct json_error error;
    if (!until_waited(s) || span_is_null(s->signals) ||
        !json_parse(s->signals, &limits, arena, &signals, &error))
        return SPAN_NULL;
    struct json_iter it = json_iter(signals);
    while (json_next(&it))
        if (json_bool(json_get(it.value, "awaited")))
            return json_text(json_get(it.value, "signal_id"));
    return SPAN_NULL;
}

/* Narrows d->consume, which holds every signal of the step context, to those in the list. */
static bool keep_listed(const struct json_value *list, struct arena *arena, struct decision *d,
                        struct span *ret_why)
{
    if (!json_is(list, JSON_ARRAY)) {
        *ret_why = SPAN_LIT("\"consume\" must be an array of signal ids");
        return false;
    }
    struct span *listed = arena_array(arena, json_count(list) + 1, sizeof(*listed));
    struct json_iter it = json_iter(list);
    while (json_next(&it)) {
        size_t i = 0;
        while (i < d->consume_n && !span_eq(d->consume[i], json_text(it.value)))
            i++;
        if (i == d->consume_n) {
            *ret_why = span_of(arena_printf(
                arena, "\"consume\": item %zu is not the signal_id of a signal in the step context",
                it.index));
            return false;
        }
        listed[it.index] = d->consume[i];
    }
    d->consume = listed;
    d->consume_n = json_count(list);
    return true;
}

bool signals_consume(const struct session *s, const struct json_value *list, struct arena *arena,
                     struct decision *d, struct span *ret_why)
{
    decision_consume(d, s->signals, arena);
    if (list != NULL)
        return keep_listed(list, arena, d, ret_why);
    /* No task code has seen the signals, and a retry with other code needs them. */
    if (d->consume_n > 0 && !d->retry_ms.is_null &&
        span_eq_text(decision_failure_field(d->output.text, "reason", arena), "replay_diverged"))
        d->consume_n = 0;
    /* A run that ends consumes everything, or a leftover approval would approve the task's next
     * run. For a failed attempt, the database consumes only if it was the last attempt. */
    bool may_end = !span_is_null(d->finish) || !d->retry_ms.is_null;
    if (until_waited(s) && !may_end && d->consume_n > 0) {
        d->consume[0] = signals_awaited(s, arena);
        d->consume_n = span_is_null(d->consume[0]) ? 0 : 1;
    }
    return true;
}
