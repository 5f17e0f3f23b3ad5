/* Tracks which of a run's numbered results its worker has. */
#include "pool/run/wide_wait_int.h"

#include <string.h>

#include "pool/pool_int.h"
#include "pool/run/live_state_int.h"

/* Stops at the first gap, so that a result which the worker lacks is read again. */
static int64_t advance(int64_t seen, struct span operations)
{
    static const char field[] = "\"result_number\"";
    if (operations.n == 0 || memmem(operations.p, operations.n, field, strlen(field)) == NULL)
        return seen;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *list;
    struct json_error error;
    if (!json_parse(operations, &(struct json_limits){.any_number = true}, arena, &list, &error))
        return -1;
    size_t count = json_count(list);
    bool *shown = arena_array(arena, count + 1, sizeof(*shown));
    memset(shown, 0, (count + 1) * sizeof(*shown));
    for (struct json_iter it = json_iter(list); json_next(&it);) {
        int64_t number = 0;
        if (json_integer(json_get(it.value, "result_number"), &number) && number > seen &&
            number - seen <= (int64_t)count)
            shown[number - seen - 1] = true;
    }
    while (*shown++)
        seen++;
    return seen;
}

void wide_wait_note_context(struct session *s)
{
    struct results_seen *seen = &s->live.seen;
    if (session_since_epoch(s) == 0)
        seen->number = 0;
    else if (!s->live.changes_only)
        *seen = s->history->seen;
    seen->number = advance(seen->number, s->operations);
}

void wide_wait_apply(struct session *s, struct decision *d)
{
    if (d->wait_n < WIDE_WAIT_OPERATIONS || !span_eq_text(d->wait_mode, "any") ||
        s->config == NULL || s->config->kind != HANDLER_WORKER || s->live.seen.number < 0)
        return;
    struct json_builder *b = json_builder_new(s->step);
    struct json_node *notes = json_new_object(b);
    const struct json_value *others = NULL;
    struct json_error error;
    CHECK(span_is_null(d->notes.text) || json_parse(d->notes.text, NULL, s->step, &others, &error));
    for (struct json_iter it = json_iter(others); json_next(&it);)
        json_put_copy(b, notes, arena_dup_text(s->step, it.key), it.value);
    json_put_integer(b, notes, "results_seen", s->live.seen.number);
    d->notes.text = json_build(b, notes);
    /* The note replaces the list. With two left, neither the commit nor the call line takes this
     * for a wait for the decision's own calls. */
    d->wait_n = 2;
    s->live.seen.wide = true;
}
