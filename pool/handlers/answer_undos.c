// Reads the undos that a decision registers.
#include "pool/handlers/answer_int.h"

#include "pool/handlers/undos_int.h"
#include "schemas/codec/canon.h"
#include "schemas/codec/json_ref.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/message.h"

/* Appends the registration of {"tool", "request"}. `undo` has its step and version. */
static bool add_undo(struct reading *r, const struct json_value *v, struct fence_intent undo,
                     struct undo_position position)
{
    struct span name = json_text(json_get(v, "tool"));
    const struct json_value *request = json_get(v, "request");
    if (span_is_null(name))
        return refuse(r, "undo \"%.*s\" needs \"tool\"", SPAN_ARG(undo.step));
    bool is_event = span_starts_with(name, SPAN_LIT(INTENT_EVENT_PREFIX));
    struct span entity = is_event ? span_of(name.p + strlen(INTENT_EVENT_PREFIX)) : SPAN_NULL;
    if (is_event &&
        !(identifier_valid(entity, MESSAGE_MAX_HANDLER) && json_is(request, JSON_OBJECT)))
        return refuse(r, "undo \"%.*s\" needs the name of an entity, and an object as its event",
                      SPAN_ARG(undo.step));
    if (!is_event && tool_named(r, name) == NULL)
        return refuse(r, "undo \"%.*s\": this pod declares no tool \"%.*s\"", SPAN_ARG(undo.step),
                      SPAN_ARG(name));
    undo.operation_id = intent_operation_id(r->session->tenant, r->session->run_id, undo.step,
                                            undo.version, r->arena);
    undo.tool = name;
    undo.body.text = request != NULL ? canon_write(request, r->arena) : SPAN_LIT("{}");
    undo.digest = is_event ? child_digest(entity, undo.body.text, r->arena)
                           : digest_canonical(undo.body.text, r->arena);
    undos_register(&undo, position, json_has_ref(request), r->arena);
    r->d->intents[r->d->intent_n++] = undo;
    return true;
}

static bool read_listed_undos(struct reading *r, const struct json_value *undos)
{
    static const struct span of_step[] = {
        {"tool", 4}, {"request", 7}, {"id", 2}, {"after", 5}, {"nth", 3}};
    static const struct span of_call[] = {{"tool", 4}, {"request", 7}, {"call", 4}};
    struct undo_position last = {0};
    struct span last_id = SPAN_NULL;
    for (struct json_iter it = json_iter(undos); json_next(&it);) {
        const struct json_value *call = optional(it.value, "call"),
                                *after = optional(it.value, "after");
        struct span id = json_text(call != NULL ? call : json_get(it.value, "id"));
        struct undo_position position = {json_text(call), json_text(after), 1};
        if (span_is_null(id) || !identifier_valid(id, MESSAGE_MAX_STEP))
            return refuse(
                r,
                "undo %zu needs \"id\" or \"call\": 1 to %d characters out of A-Z a-z 0-9 _ . : -",
                it.index, MESSAGE_MAX_STEP);
        if (after != NULL &&
            (span_is_null(position.after) ||
             (position.after.n > 0 && !identifier_valid(position.after, MESSAGE_MAX_STEP))))
            return refuse(r, "undo %zu: \"after\" must be the id of an intent or undo, or empty",
                          it.index);
        const struct json_value *nth = optional(it.value, "nth");
        if (nth != NULL && (after == NULL || !json_integer(nth, &position.nth) ||
                            position.nth < 1 || position.nth > 1000000))
            return refuse(r,
                          "undo %zu: \"nth\" needs \"after\", and is an integer from 1 to 1000000",
                          it.index);
        if (after !=
            NULL) { /* consecutive ones share an operation, so that SQL follows no long chain */
            if (!span_is_null(last_id) && span_eq(position.after, last_id))
                position =
                    (struct undo_position){.after = last.after, .nth = last.nth + position.nth};
            last = position;
            last_id = id;
        }
        struct fence_intent undo = {.step = span_of(arena_printf(r->arena, "%.*s%s", SPAN_ARG(id),
                                                                 call != NULL ? ".undo" : "")),
                                    .version = 1};
        if (!known_fields(r, it.value, "undo", call != NULL ? of_call : of_step,
                          call != NULL ? COUNT_OF(of_call) : COUNT_OF(of_step)) ||
            !add_undo(r, it.value, undo, position))
            return false;
    }
    return true;
}

/* Follows the decision's own fields, so that its wait does not include the undos. */
bool read_undos(struct reading *r)
{
    static const struct span fields[] = {{"tool", 4}, {"request", 7}};
    const struct json_value *undos = optional(r->line, "undos");
    struct decision *d = r->d;
    if (undos != NULL && (!json_is(undos, JSON_ARRAY) || json_count(undos) > INTENTS_MAX))
        return refuse(r, "\"undos\" must be an array of at most %d objects", INTENTS_MAX);
    size_t n = json_count(undos);
    for (struct json_iter it = json_iter(optional(r->line, "intents")); json_next(&it);)
        n += optional(it.value, "undo") != NULL;
    if (n == 0)
        return true;
    struct fence_intent *intents = arena_array(r->arena, d->intent_n + n, sizeof(*intents));
    for (size_t i = 0; i < d->intent_n; i++)
        intents[i] = d->intents[i];
    d->intents = intents;
    for (struct json_iter it = json_iter(optional(r->line, "intents")); json_next(&it);) {
        const struct json_value *v = optional(it.value, "undo");
        struct fence_intent *call = &intents[it.index];
        if (v == NULL)
            continue;
        if (span_eq_text(call->tool, INTENT_ROLLBACK_TOOL))
            return refuse(r, "intent %zu: a rollback cannot have an undo", it.index);
        if (span_eq_text(call->capability, "safe_to_repeat"))
            return refuse(
                r,
                "call \"%.*s\" cannot have an undo, because a safe_to_repeat tool can fail "
                "after it has acted; use another capability, or a step with an undo",
                SPAN_ARG(call->step));
        struct fence_intent undo = {
            .step = span_of(arena_printf(r->arena, "%.*s.undo", SPAN_ARG(call->step))),
            .version = call->version};
        if (!known_fields(r, v, "undo", fields, COUNT_OF(fields)) ||
            !add_undo(r, v, undo, (struct undo_position){.call = call->step}))
            return false;
        undos_drop_declared(call, r->arena);
    }
    return read_listed_undos(r, undos);
}
