#include "pool/handlers/signals_int.h"

#include <string.h>

#include "schemas/messages/journal_signals.h"

static bool until_waited(const struct session *s)
{
    return s->config != NULL && s->config->signals == SIGNALS_UNTIL_WAITED;
}

static bool is_worker(const struct session *s)
{
    return s->config != NULL && s->config->kind == HANDLER_WORKER;
}

/* NULL if there is no text or it is not JSON. */
static const struct json_value *parse(struct span text, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value;
    struct json_error error;
    return !span_is_null(text) && json_parse(text, &limits, arena, &value, &error) ? value : NULL;
}

struct span signals_awaited(const struct session *s, struct arena *arena)
{
    if (!until_waited(s))
        return SPAN_NULL;
    struct json_iter it = json_iter(parse(s->signals, arena));
    while (json_next(&it))
        if (json_bool(json_get(it.value, "awaited")))
            return json_text(json_get(it.value, "signal_id"));
    return SPAN_NULL;
}

static bool has_signal(const struct json_value *signals, const char *field, struct span value)
{
    for (struct json_iter it = json_iter(signals); json_next(&it);)
        if (span_eq(json_text(json_get(it.value, field)), value))
            return true;
    return false;
}

/* ---- signals in an SDK's journal ---- */

bool signals_rewind(const struct session *s, struct arena *arena, struct decision *ret)
{
    if (s->prev_run_id.is_null || s->revision != 1 ||
        !(is_worker(s) || journal_has_mark(s->journal)))
        return false;
    const struct json_value *rows = parse(s->journal, arena);
    size_t received = 0, n = 0;
    for (struct json_iter row = json_iter(rows); json_next(&row);)
        for (struct json_iter it = json_iter(json_get(row.value, "entries")); json_next(&it);)
            received += !span_is_null(journal_received_signal(it.value));
    const struct journal_entry *entries = journal_sdk_entries(rows, arena, &n);
    struct span rollback = SPAN_NULL;
    for (size_t i = 0; i < n; i++) {
        if (journal_keeps_rollback(&entries[i]))
            rollback = entries[i].name;
        received -= entries[i].kept && !span_is_null(journal_received_signal(entries[i].value));
    }
    *ret = decision_empty("rewind");
    ret->by_pool = true;
    ret->release = true;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *mailbox = json_new_object(b);
    if (received > 0)
        json_put_node(b, mailbox, "kept", journal_kept_signals(entries, n, b, arena));
    ret->mailbox.text = json_build(b, mailbox);
    b = json_builder_new(arena);
    struct json_node *notes = json_new_object(b);
    json_put_text(b, notes, "rollback", rollback);
    ret->notes.text = json_build(b, notes);
    return received > 0 || !span_is_null(rollback);
}

/* ---- decisions ---- */

/* An SDK may have taken a signal from an earlier list than the session's. */
static bool consume_listed(const struct session *s, const struct json_value *list,
                           struct arena *arena, struct decision *d, struct span *ret_why)
{
    if (!json_is(list, JSON_ARRAY)) {
        *ret_why = SPAN_LIT("\"consume\" must be an array of signal ids");
        return false;
    }
    bool checked = !is_worker(s) && json_count(list) > 0;
    const struct json_value *shown = checked ? parse(s->signals, arena) : NULL;
    d->consume = arena_array(arena, json_count(list) + 1, sizeof(*d->consume));
    for (struct json_iter it = json_iter(list); json_next(&it);) {
        struct span id = json_text(it.value);
        if (span_is_null(id) || (checked && !has_signal(shown, "signal_id", id))) {
            *ret_why = span_of(arena_printf(
                arena, "\"consume\": item %zu is not the signal_id of a signal in the step context",
                it.index));
            return false;
        }
        d->consume[d->consume_n++] = id;
    }
    return true;
}

static struct span offered(const struct json_value *shown, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *mailbox = json_new_object(b), *ids = json_new_array(b);
    for (struct json_iter it = json_iter(shown); json_next(&it);)
        json_push(b, ids, json_new_copy(b, json_get(it.value, "signal_id")));
    json_put_node(b, mailbox, "offered", ids);
    return json_build(b, mailbox);
}

bool signals_consume(const struct session *s, const struct json_value *list, struct arena *arena,
                     struct decision *d, struct span *ret_why)
{
    if (list != NULL)
        return consume_listed(s, list, arena, d, ret_why);
    if (is_worker(s) || journal_has_mark(s->journal)) /* these list every signal that they take */
        return true;
    const struct json_value *shown = parse(s->signals, arena);
    bool fails = span_eq_text(d->finish, "failed") || !d->retry_ms.is_null;
    /* A failure keeps the mailbox, except for the signal that the invocation was woken for. The
     * database consumes that one only if this was the last attempt. */
    d->consume = arena_array(arena, json_count(shown) + 1, sizeof(*d->consume));
    for (struct json_iter it = json_iter(shown); json_next(&it);) {
        bool awaited = json_bool(json_get(it.value, "awaited"));
        if (until_waited(s) ? awaited && d->consume_n == 0 : !fails)
            d->consume[d->consume_n++] = json_text(json_get(it.value, "signal_id"));
    }
    if (until_waited(s) && json_count(shown) > d->consume_n && span_eq_text(d->finish, "succeeded"))
        d->mailbox.text = offered(shown, arena);
    return true;
}

/* ---- windows ---- */

bool signals_are_partial(struct span signals)
{
    static const char mark[] = "\"more\"";
    return signals.n > 0 && memmem(signals.p, signals.n, mark, sizeof(mark) - 1) != NULL;
}

bool signals_exhausted(const struct session *s, const struct decision *d, struct arena *arena)
{
    if (d->consume_n == 0 || !signals_are_partial(s->signals))
        return false;
    for (struct json_iter it = json_iter(parse(s->signals, arena)); json_next(&it);)
        for (size_t i = 0; json_bool(json_get(it.value, "more")) && i < d->consume_n; i++)
            if (span_eq(d->consume[i], json_text(json_get(it.value, "signal_id"))))
                return true;
    return false;
}
