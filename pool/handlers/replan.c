/* Detects a plan that changes nothing; failing/replans.sql computes its back-off. */
#include "pool/handlers/replan_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "schemas/codec/canon.h"

struct known {
    const char *id;
    const struct json_value *operation;
};

struct known_operations {
    struct known *sorted;
    size_t n;
};

static const struct json_value *parse(struct span text, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value = NULL;
    struct json_error error;
    return text.n > 0 && json_parse(text, &limits, arena, &value, &error) ? value : NULL;
}

bool replan_changes_checkpoint(const struct session *s, struct span checkpoint, struct arena *arena)
{
    if (span_is_null(checkpoint))
        return false;
    const struct json_value *old = parse(s->checkpoint, arena), *new = parse(checkpoint, arena);
    if (new == NULL || json_count(old) != json_count(new))
        return true;
    return old != NULL && !span_eq(canon_by_value(canon_write(old, arena), arena),
                                   canon_by_value(canon_write(new, arena), arena));
}

static int by_id(const void *a, const void *b)
{
    return strcmp(((const struct known *)a)->id, ((const struct known *)b)->id);
}

static struct known_operations index_operations(const struct session *s, struct arena *arena)
{
    const struct json_value *list = parse(s->operations, arena);
    struct known_operations all = {arena_array(arena, json_count(list) + 1, sizeof(*all.sorted)),
                                   0};
    for (struct json_iter it = json_iter(list); json_next(&it);)
        all.sorted[all.n++] = (struct known){
            arena_dup_text(arena, json_text(json_get(it.value, "operation_id"))), it.value};
    qsort(all.sorted, all.n, sizeof(*all.sorted), by_id);
    return all;
}

static const struct json_value *find(const struct known_operations *all, struct span id,
                                     struct arena *arena)
{
    const struct known key = {arena_dup_text(arena, id), NULL};
    const struct known *found = bsearch(&key, all->sorted, all->n, sizeof(key), by_id);
    return found != NULL ? found->operation : NULL;
}

/* The operation to blame if the plan registers nothing and waits only for settled ones, or NULL. */
static const struct json_value *settled_wait(const struct session *s, const struct decision *d,
                                             struct arena *arena)
{
    struct known_operations all = index_operations(s, arena);
    const struct json_value *blamed = NULL;
    for (size_t i = 0; i < d->intent_n; i++)
        if (find(&all, d->intents[i].operation_id, arena) == NULL)
            return NULL;
    for (size_t i = 0; i < d->wait_n; i++) {
        const struct json_value *operation = find(&all, d->wait_for[i], arena);
        if (span_is_null(json_text(json_get(operation, "settled_at"))))
            return NULL;
        if (blamed == NULL || !span_eq_text(json_text(json_get(operation, "status")), "succeeded"))
            blamed = operation;
    }
    return blamed;
}

static bool may_repeat(const struct session *s, const struct decision *d)
{
    /* After any other wake-up, the next context differs in its woke_reason. */
    return s->config->kind != HANDLER_WORKER && d->wait_n > 0 && !s->has_saved &&
           span_eq_text(s->woke_reason, "operations") && span_is_null(d->journal.text) &&
           d->consume_n == 0;
}

void replan_back_off(const struct session *s, struct decision *d, struct arena *arena)
{
    if (!may_repeat(s, d) || replan_changes_checkpoint(s, d->checkpoint.text, arena))
        return;
    const struct json_value *blamed = settled_wait(s, d, arena);
    if (blamed == NULL)
        return;
    struct span detail = span_of(
        arena_printf(arena, "the handler keeps planning \"%.*s\", whose final status is %.*s",
                     SPAN_ARG(json_text(json_get(blamed, "step_id"))),
                     SPAN_ARG(json_text(json_get(blamed, "status")))));
    log_event(LOG_WARN, "handler.plan_repeated", LOG_SPAN("handler", s->handler),
              LOG_UUID("run_id", s->run_id), LOG_SPAN("detail", detail));
    d->replanned = true;
    d->output.text = decision_failure(arena, "plan_repeated", detail);
    d->notes.text =
        span_of(arena_printf(arena, "{\"replanned\":[%lld,%lld]}", (long long)s->config->retry_ms,
                             (long long)s->config->retry_max_ms));
    d->wait_mode = SPAN_LIT("none");
    d->wait_n = 0;
    /* A new signal or a fixed time still ends the wait. One that is already there would not slow
     * the loop, nor would a relative time, which starts anew with each plan. */
    if (json_count(parse(s->signals, arena)) > 0)
        d->wait_signal = SPAN_NULL;
    bool has_time = !d->wait_until.is_null && d->wait_until.us > s->as_of_us;
    d->wait_until = has_time ? d->wait_until : DB_TIME_NULL;
    d->wait_ms = has_time ? DB_INT_NULL : DB_INT(s->config->retry_max_ms);
}
