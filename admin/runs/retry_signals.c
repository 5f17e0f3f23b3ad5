// Finds the consumed signals that lie after the cut of a retry, in the task and its children.
#include "admin/repair_int.h"

#include <string.h>

#include "schemas/messages/journal.h"

static int64_t count_kept(const struct journal_entry *entries, size_t n, struct span signal,
                          struct arena *arena)
{
    struct span wait = span_of(arena_printf(arena, "$signal:%s", signal.p));
    int64_t kept = 0;
    for (const struct journal_entry *e = entries; e < entries + n; e++)
        kept += e->kept &&
                (span_eq((struct span){e->name.p, strcspn(e->name.p, "#")}, wait) ||
                 span_eq(journal_flow_signal(e->value), signal)) &&
                span_eq_text(value_text(e->value, "type"), "done") &&
                json_get(e->value, "error") == NULL;
    return kept;
}

const struct json_value *retry_signals(struct admin *a, const struct json_value *facts,
                                       const struct json_value *request)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *signals = json_new_array(b);
    if (json_bool(json_get(request, "fresh"))) // every call is sent and answered again
        return json_seal(b, signals);
    const struct journal_entry *entries = NULL;
    struct span loaded = SPAN_NULL;
    size_t n = 0;
    for (struct json_iter it = json_iter(json_get(facts, "signals")); json_next(&it);) {
        struct span run = value_text(it.value, "run_id");
        bool replays = json_bool(json_get(it.value, "replays"));
        if (replays && !span_eq(run, loaded)) {
            const struct json_value *rows = retry_journal(a, it.value);
            if (rows == NULL)
                return NULL;
            bool is_own = span_eq(run, value_text(facts, "run_id"));
            entries = journal_entries(rows, is_own ? value_text(request, "from") : SPAN_NULL,
                                      a->arena, &n);
            loaded = run;
        }
        int64_t nth = (int64_t)json_number(json_get(it.value, "nth"));
        if (replays ? count_kept(entries, n, value_text(it.value, "signal"), a->arena) >= nth
                    : json_bool(json_get(request, "resume")))
            continue;
        struct json_node *item = json_new_object(b);
        json_put_copy(b, item, "signal", json_get(it.value, "signal"));
        json_put_copy(b, item, "task_id", json_get(it.value, "task_id"));
        json_put_text(b, item, "run_id", run);
        json_put_text(b, item, "decision",
                      span_of(retry_signal_decision(request, value_text(it.value, "signal"))));
        json_push(b, signals, item);
    }
    return json_seal(b, signals);
}
