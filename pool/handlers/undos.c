/* Builds the declarations of registered undos. */
#include "pool/handlers/undos_int.h"

#include "pool/run/history_int.h"
#include "schemas/codec/json.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/undo.h"

void undos_register(struct fence_intent *undo, struct undo_position position, bool references,
                    struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *declaration = json_new_object(b);
    json_put_bool(b, declaration, "declared", true);
    json_put_text(b, declaration, "compensate_tool", undo->tool);
    json_put_text(b, declaration, "compensate_request",
                  span_of(references ? UNDO_OWN_TEMPLATE : "{\"$ref\":\"/request\"}"));
    if (references)
        json_put_bool(b, declaration, "references", true);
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
