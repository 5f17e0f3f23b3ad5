/* Classifies the failures of steps and attempts for the rules of a rollback. */
#include "pool/handlers/failure_notes_int.h"

#include <string.h>

#include "pool/handlers/failure_int.h"
#include "pool/handlers/undos_int.h"
#include "pool/run/errors_int.h"
#include "schemas/messages/journal.h"

/* Returns the error of an entry for a step that did not end itself on purpose, or NULL. */
static const struct json_value *unexpected_error(const struct json_value *entry,
                                                 struct arena *arena)
{
    struct span text = json_text(json_get(entry, "error"));
    const struct json_value *error;
    struct json_error invalid;
    if (text.n == 0 ||
        !(span_eq_text(json_text(json_get(entry, "kind")), "step") ||
          span_eq_text(json_text(json_get(entry, "type")), "attempt")) ||
        !json_parse(text, NULL, arena, &error, &invalid))
        return NULL;
    struct span reason = json_text(json_get(error, "reason"));
    bool interrupted = span_eq_text(reason, "timeout") || span_eq_text(reason, "cancelled");
    return interrupted || span_eq_text(reason, "exception") ? error : NULL;
}

static const char *failure_class(const struct decision *d, struct arena *arena)
{
    if (d->output.text.n == 0 || (!span_eq_text(d->finish, "failed") && d->retry_ms.is_null))
        return NULL;
    struct span reason = decision_failure_field(d->output.text, "reason", arena);
    if (span_eq_text(reason, "timeout") || span_eq_text(reason, "process_ended"))
        return "interrupted";
    return span_eq_text(reason, "invalid_input") ? "input" : NULL;
}

/* Returns where the run has had an error after which it goes on, or NULL. A step's error becomes
 * the decision's output, which is encrypted and stored like any failure. */
static const char *continued_error(const struct session *s, struct decision *d,
                                   const struct json_value *entries, struct arena *arena)
{
    if (d->finish.n > 0 || d->requested)
        return NULL;
    if (!d->retry_ms.is_null) {
        struct span reason = decision_failure_field(d->output.text, "reason", arena);
        bool has_builds = s->config != NULL && s->config->kind == HANDLER_WORKER;
        return has_builds && span_eq_text(reason, "process_ended") ? "crash" : "attempt";
    }
    for (struct json_iter it = json_iter(entries); json_next(&it);) {
        if (!span_eq_text(json_text(json_get(it.value, "type")), "attempt") ||
            json_bool(json_get(it.value, "requested")))
            continue;
        const struct json_value *error = unexpected_error(it.value, arena);
        if (error == NULL)
            continue;
        struct json_builder *b = json_builder_new(arena);
        struct json_node *failure = json_new_copy(b, error);
        json_put_copy(b, failure, "step", json_get(it.value, "name"));
        d->output.text = failure_redact(s, json_build(b, failure), arena);
        return "step";
    }
    return NULL;
}

/* Most decisions have no notes, so each part is created on first use. */
struct notes {
    struct arena *arena;
    struct json_builder *b;
    struct json_node *failed_steps, *ended_steps;
};

static struct json_builder *builder(struct notes *n)
{
    if (n->b == NULL)
        n->b = json_builder_new(n->arena);
    return n->b;
}

static void add_step(struct notes *n, struct json_node **steps, struct span name)
{
    if (*steps == NULL)
        *steps = json_new_array(builder(n));
    json_push(n->b, *steps, json_new_text(n->b, name));
}

static bool is_repeated_by_attempts(const struct json_value *entry)
{
    struct span type = json_text(json_get(entry, "type"));
    return span_eq_text(type, "attempt") || span_eq_text(type, "reset") ||
           span_eq_text(type, "response") || span_eq_text(type, "memo");
}

/* Returns the subjects for note_attempts(), or NULL if the run must keep this journal row. */
static struct json_node *attempt_subjects(const struct session *s, const struct decision *d,
                                          const struct json_value *entries, struct notes *n)
{
    if (s->config == NULL || s->config->kind != HANDLER_WORKER || d->finish.n > 0)
        return NULL;
    for (struct json_iter it = json_iter(entries); json_next(&it);)
        if (!is_repeated_by_attempts(it.value))
            return NULL;
    struct json_node *subjects = NULL;
    for (struct json_iter it = json_iter(entries); json_next(&it);) {
        struct span type = json_text(json_get(it.value, "type"));
        struct span name =
            json_text(json_get(it.value, span_eq_text(type, "memo") ? "key" : "name"));
        add_step(n, &subjects,
                 span_of(arena_printf(n->arena, "%.*s:%.*s", SPAN_ARG(type), SPAN_ARG(name))));
    }
    return subjects;
}

bool failure_notes_is_mismatch(const struct session *s, const struct decision *d,
                               struct arena *arena)
{
    return d->incompatible && s->config != NULL && s->config->entity &&
           span_eq_text(decision_failure_field(d->output.text, "reason", arena), "invalid_input");
}

void failure_notes_add(struct session *s, struct decision *d, const struct json_value *entries,
                       struct arena *arena)
{
    struct notes n = {.arena = arena};
    bool has_undos = undos_in_sdk_task(s, d);
    struct json_node *forgotten = NULL;
    if (has_undos && !s->prev_run_id.is_null && !s->forgotten_noted) {
        s->forgotten_noted = true;
        forgotten = journal_forgotten_undos(s->journal, builder(&n), arena);
    }
    for (struct json_iter it = json_iter(entries); json_next(&it);) {
        struct span name = json_text(json_get(it.value, "name"));
        struct span kind = json_text(json_get(it.value, "kind"));
        if (name.n > 0 && unexpected_error(it.value, arena) != NULL)
            add_step(&n, &n.failed_steps, name);
        if (has_undos && name.n > 0 && span_eq_text(kind, "step"))
            add_step(&n, &n.ended_steps, name);
    }
    if (span_eq_text(d->finish, "succeeded"))
        errors_note_success(s);
    const char *failure = failure_class(d, arena);
    bool function_ended = has_undos && (d->finish.n > 0 || !d->retry_ms.is_null);
    const char *error = continued_error(s, d, entries, arena);
    bool begins_journal = d->replays && json_count(entries) > 0 && !journal_has_mark(s->journal);
    struct json_node *attempts = attempt_subjects(s, d, entries, &n);
    if (n.b == NULL && failure == NULL && !function_ended && error == NULL && !d->requested &&
        !begins_journal)
        return;
    struct json_builder *b = builder(&n);
    struct json_node *notes = json_new_object(b);
    if (error != NULL) {
        json_put_text(b, notes, "error", span_of(error));
        errors_note(s, d, entries, b, notes, arena);
    }
    if (error != NULL && d->own_delay && s->config != NULL && s->config->kind != HANDLER_WORKER)
        json_put_bool(b, notes, "keeps_delay", true);
    if (d->requested)
        json_put_bool(b, notes, "requested", true);
    if (begins_journal)
        json_put_bool(b, notes, "replays", true);
    if (forgotten != NULL)
        json_put_node(b, notes, "forgotten_undos", forgotten);
    if (n.failed_steps != NULL)
        json_put_node(b, notes, "failed_steps", n.failed_steps);
    if (n.ended_steps != NULL)
        json_put_node(b, notes, "ended_steps", n.ended_steps);
    if (attempts != NULL)
        json_put_node(b, notes, "attempts", attempts);
    if (failure_notes_is_mismatch(s, d, arena))
        json_put_bool(b, notes, "mismatch", true);
    if (function_ended)
        json_put_bool(b, notes, "function_ended", true);
    if (failure != NULL)
        json_put_text(b, notes, "failure", span_of(failure));
    d->notes.text = json_build(b, notes);
}

bool failure_notes_timed_out(const struct json_value *entries, struct arena *arena)
{
    static const char *const words[] = {"timeout", "timed out", "timedout", "deadline"};
    for (struct json_iter it = json_iter(entries); json_next(&it);) {
        const struct json_value *error = unexpected_error(it.value, arena);
        const char *detail = arena_dup_text(arena, json_text(json_get(error, "detail")));
        for (size_t i = 0; detail != NULL && i < COUNT_OF(words); i++)
            if (strcasestr(detail, words[i]) != NULL)
                return true;
    }
    return false;
}
