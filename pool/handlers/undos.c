/* Builds the declarations of registered undos, and reports steps that may repeat one. */
#include "pool/handlers/undos_int.h"

#include "base/log.h"
#include "pool/run/history_int.h"
#include "schemas/codec/json.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/journal.h"
#include "schemas/messages/skipped_work.h"

void undos_register(struct fence_intent *undo, struct undo_position position, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *declaration = json_new_object(b);
    json_put_bool(b, declaration, "declared", true);
    json_put_text(b, declaration, "compensate_tool", undo->tool);
    json_put_text(b, declaration, "compensate_request", SPAN_LIT("{\"$ref\":\"/request\"}"));
    if (!span_is_null(position.call))
        json_put_text(b, declaration, "call", position.call);
    if (!span_is_null(position.after)) {
        json_put_text(b, declaration, "after", position.after);
        json_put_integer(b, declaration, "nth", position.nth);
    }
    undo->declaration.text = json_build(b, declaration);
    undo->tool = SPAN_LIT(INTENT_UNDO_TOOL);
    undo->capability = SPAN_LIT("none");
    undo->external_key = undo->operation_id;
}

void undos_drop_declared(struct fence_intent *call, struct arena *arena)
{
    const struct json_value *declared = NULL;
    struct json_error error;
    bool parsed = json_parse(call->declaration.text, NULL, arena, &declared, &error);
    CHECK(parsed);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *declaration = json_new_object(b);
    for (struct json_iter it = json_iter(declared); json_next(&it);) {
        bool compensates =
            span_starts_with(it.key, SPAN_LIT("compensate_")) ||
            (span_eq_text(it.key, "on_cancel") && span_eq_text(json_text(it.value), "compensate"));
        if (!compensates)
            json_put(b, declaration, it.key, json_new_copy(b, it.value));
    }
    call->declaration.text = json_build(b, declaration);
}

static bool is_tool_step(const struct config *cfg, const struct json_value *entry,
                         struct arena *arena)
{
    struct span name = json_text(json_get(entry, "name"));
    if (name.n == 0 || !(span_eq_text(json_text(json_get(entry, "kind")), "step") ||
                         span_eq_text(json_text(json_get(entry, "type")), "response")))
        return false;
    char *stem = arena_dup_text(arena, name);
    stem[strcspn(stem, ":#")] = '\0';
    return config_tool(cfg, stem) != NULL;
}

static struct span with_note(struct span mailbox, const char *field, struct json_node *note,
                             struct json_builder *b, struct arena *arena)
{
    const struct json_value *fields;
    struct json_error error;
    CHECK(json_parse(mailbox.n > 0 ? mailbox : SPAN_LIT("{}"), NULL, arena, &fields, &error));
    struct json_node *all = json_new_copy(b, fields);
    json_put_node(b, all, field, note);
    return json_build(b, all);
}

struct span undos_note_steps(const struct config *cfg, const struct json_value *entries,
                             struct span mailbox, struct arena *arena)
{
    struct json_builder *b = NULL;
    struct json_node *steps = NULL;
    for (struct json_iter it = json_iter(entries); json_next(&it);) {
        if (!is_tool_step(cfg, it.value, arena))
            continue;
        if (b == NULL) {
            b = json_builder_new(arena);
            steps = json_new_array(b);
        }
        json_push(b, steps, json_new_copy(b, json_get(it.value, "name")));
    }
    return b == NULL ? mailbox : with_note(mailbox, "tool_steps", steps, b, arena);
}

static struct span find_cleanup(const struct json_value *entries, bool *failed)
{
    for (struct json_iter it = json_iter(entries); json_next(&it);) {
        struct span type = json_text(json_get(it.value, "type"));
        struct span kind = json_text(json_get(it.value, "kind"));
        struct span name = json_text(json_get(it.value, "name"));
        bool done = span_eq_text(type, "done");
        if (done && json_get(it.value, "error") != NULL) {
            *failed = true;
        } else if (*failed && !span_starts_with(name, SPAN_LIT("$")) &&
                   (done ? span_eq_text(kind, "step")
                         : span_eq_text(type, "start") || span_eq_text(type, "response"))) {
            *failed = false;
            return span_starts_with(name, SPAN_LIT(INTENT_ROLLBACK_TOOL)) ? SPAN_NULL : name;
        }
    }
    return SPAN_NULL;
}

/* Whether the entries start an undo that has this name, or is for the work of this name. */
static bool starts_undo(const struct json_value *entries, struct span name)
{
    for (struct json_iter it = json_iter(entries); json_next(&it);)
        if (span_eq_text(json_text(json_get(it.value, "kind")), "undo") &&
            (span_eq(json_text(json_get(it.value, "name")), name) ||
             span_eq(json_text(json_get(it.value, "value")), name)))
            return true;
    return false;
}

static bool mentions(struct span text, const char *word)
{
    return text.n > 0 && memmem(text.p, text.n, word, strlen(word)) != NULL;
}

bool undos_in_sdk_task(struct session *s, const struct decision *d)
{
    if (s->config == NULL || s->config->kind != HANDLER_WORKER)
        return false;
    if (!s->undos_checked) /* a retry has the undos of earlier steps only in its journal */
        s->has_undos = (s->history != NULL && s->history->has_undos) ||
                       mentions(s->operations, "\"" INTENT_UNDO_TOOL "\"") ||
                       (!s->prev_run_id.is_null && mentions(s->journal, "\"undo\""));
    s->undos_checked = true;
    for (size_t i = 0; i < d->intent_n; i++)
        s->has_undos |= span_eq_text(d->intents[i].tool, INTENT_UNDO_TOOL);
    return s->has_undos;
}

void undos_note_forgotten(struct session *s, struct decision *d, struct arena *arena)
{
    if (!s->has_undos || s->prev_run_id.is_null || s->forgotten_noted)
        return;
    s->forgotten_noted = true;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *names = journal_forgotten_undos(s->journal, b, arena);
    if (names != NULL)
        d->mailbox.text = with_note(d->mailbox.text, "forgotten_undos", names, b, arena);
}

void undos_note_skipped(struct session *s, struct decision *d, const struct json_value *entries,
                        struct arena *arena)
{
    if (s->prev_run_id.is_null)
        return;
    char run_id[UUID_TEXT_SIZE];
    if (s->skipped == NULL && session_since_epoch(s) == 0)
        s->skipped = skipped_work_new(s->journal, span_of(uuid_format(s->run_id, run_id)));
    else if (s->skipped == NULL && s->history != NULL && s->history->skipped != NULL)
        s->skipped = skipped_work_copy(s->history->skipped, s->journal);
    if (s->skipped == NULL)
        return;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *skips = json_new_bool(b, skipped_work_update(s->skipped, entries));
    d->mailbox.text = with_note(d->mailbox.text, "skips_work", skips, b, arena);
}

void undos_warn_of_cleanup(struct session *s, const struct json_value *entries)
{
    if (!s->has_undos && s->config->rollback_on == ROLLBACK_NEVER)
        return;
    struct span name = find_cleanup(entries, &s->action_failed);
    if (!span_is_null(name) && !starts_undo(entries, name))
        log_event(LOG_WARN, "rollback.own_cleanup", LOG_SPAN("handler", s->handler),
                  LOG_SPAN("task_id", s->task), LOG_SPAN("step", name),
                  LOG_TEXT("detail",
                           "this work follows a failure in a task with undos or rollback_on; "
                           "remove it if it undoes work that the rollback also undoes"));
}
