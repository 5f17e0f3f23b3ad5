/* seal_document: documents of the database that hold values with a place each: which member is
 * which, and whose. */
#include "base/text.h"
#include "schemas/codec/json_large.h"
#include "schemas/protect/seal_int.h"
#include "schemas/protect/seal_text.h"

struct walk {
    const struct seal *seal;
    enum seal_act act;
    struct arena *arena;
    struct json_builder *b;
    enum seal_result result; /* of the first that failed */
    struct span why;
};

/* ---- which member is a value, and where its place is ---- */

enum owner { OF_OPERATION, OF_RUN, OF_SIGNAL, OF_SIGNAL_RECORD, OF_REQUEST, OF_EVIDENCE };
static const struct {
    struct span member;
    enum owner owner;
    const char *what;
} values[] = {
    {{"result", 6}, OF_OPERATION, "result"}, {{"checkpoint", 10}, OF_RUN, "checkpoint"},
    {{"output", 6}, OF_RUN, "output"},       {{"failure", 7}, OF_RUN, "output"},
    {{"payload", 7}, OF_SIGNAL, ""},         {{"record", 6}, OF_REQUEST, ""},
    {{"body", 4}, OF_EVIDENCE, "evidence"},  {{"completion", 10}, OF_EVIDENCE, "evidence"},
    {{"seen", 4}, OF_EVIDENCE, "evidence"},  {{"entries", 7}, OF_RUN, "journal"},
    {{"last_failure", 12}, OF_RUN, "output"},
    {{"kafka_record", 12}, OF_SIGNAL_RECORD, ""},
    {{"undo_request", 12}, OF_OPERATION, "request"},
};

/* Members of a document that hold what users or remotes wrote, and are never sealed. */
static bool is_plain_by_design(struct span member)
{
    return span_eq_text(member, "labels") || span_eq_text(member, "declaration");
}

static struct span run_place(const struct walk *w, const struct seal_scope *scope, const char *what)
{
    return span_of(arena_printf(w->arena, "run/%.*s/%s", SPAN_ARG(scope->run), what));
}

static struct span place_of(const struct walk *w, const struct seal_scope *scope, size_t i)
{
    switch (values[i].owner) {
    case OF_OPERATION: /* an adopted one has the value of the operation that it was adopted from */
        return seal_operation_place(span_is_null(scope->adopted) ? scope->operation
                                                                 : scope->adopted,
                                    values[i].what, w->arena);
    case OF_EVIDENCE:
        return seal_operation_place(scope->operation, values[i].what, w->arena);
    case OF_RUN:
        return run_place(w, scope, values[i].what);
    case OF_SIGNAL:
        return seal_signal_place(scope->tenant, scope->signal, w->arena);
    case OF_SIGNAL_RECORD:
        return seal_signal_record_place(scope->tenant, scope->signal, w->arena);
    case OF_REQUEST:
        return seal_record_place(scope->tenant, scope->request, w->arena);
    }
    return SPAN_NULL;
}

static void nearer(struct span *scope, const struct json_value *object, const char *member)
{
    const struct json_value *v = json_get(object, member);
    if (v != NULL)
        *scope = json_text(v); /* null: it has none */
}

static struct seal_scope scope_in(const struct seal_scope *around, const struct json_value *object)
{
    struct seal_scope scope = *around;
    nearer(&scope.tenant, object, "tenant_id");
    nearer(&scope.run, object, "run_id");
    nearer(&scope.operation, object, "operation_id");
    nearer(&scope.adopted, object, "adopted_from");
    nearer(&scope.request, object, "request_key");
    nearer(&scope.signal, object, "signal_id");
    return scope;
}

/* ---- one value ---- */

static struct json_node *copy(const struct walk *w, const struct json_value *v)
{
    return json_new_copy(w->b, v);
}

static struct json_node *parsed(const struct walk *w, struct span json)
{
    const struct json_value *v = NULL;
    struct json_error error;
    struct json_limits limits = {.any_number = true};
    return json_parse(json, &limits, w->arena, &v, &error) ? copy(w, v) : json_new_null(w->b);
}

/* Whether json_write() would return this valid JSON unchanged. It removes white space, and may
 * respell an exponent and the escapes \u and \/. */
static bool is_compact(struct span json)
{
    bool in_string = false;
    for (size_t i = 0; i < json.n; i++) {
        char c = json.p[i];
        if (c == '"')
            in_string = !in_string;
        else if (c == '\\' && ++i < json.n && (json.p[i] == 'u' || json.p[i] == '/'))
            return false;
        else if (!in_string && c >= '0' && c <= '9' && i + 1 < json.n &&
                 (json.p[i + 1] == 'e' || json.p[i + 1] == 'E'))
            return false;
        else if (!in_string && ((unsigned char)c <= ' ' || (unsigned char)c > '~'))
            return false;
    }
    return json.n > 0;
}

/* As parsed(), but frees `source`, which holds `json`, before it writes the compact text. At most
 * two copies of the value exist at a time, and no tree of it remains. */
static struct json_node *compacted(const struct walk *w, struct span json, struct arena **source)
{
    /* A pod has written and authenticated the text. Its tree can be three times as large. */
    if (is_compact(json))
        return json_new_raw_borrowed(w->b, arena_dup(w->arena, json));
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    const struct json_value *v = NULL;
    struct json_error error;
    struct json_limits limits = {.any_number = true};
    bool valid = json_parse(json, &limits, scratch, &v, &error);
    arena_drop(source);
    return valid ? json_new_raw_borrowed(w->b, json_write(v, w->arena)) : json_new_null(w->b);
}

static struct json_node *opened(struct walk *w, const struct json_value *v, struct span place)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct span plain, why;
    enum seal_result result = seal_open_parsed(w->seal, v, place, scratch, &plain, &why);
    if (result == SEAL_OPENED)
        return compacted(w, plain, &scratch);
    why = arena_dup(w->arena, why);
    if (w->act == SEAL_ACT_SHOW)
        return json_new_text(
            w->b, span_of(result == SEAL_NO_KEY
                              ? arena_printf(w->arena, "sealed with %.*s", SPAN_ARG(seal_key_of(v)))
                              : arena_printf(w->arena, "not shown: %.*s", SPAN_ARG(why))));
    if (w->result == SEAL_OPENED) {
        w->result = result;
        w->why = why;
    }
    return json_new_null(w->b);
}

static struct json_node *sealed(const struct walk *w, const struct json_value *v, struct span place)
{
    if (json_is(v, JSON_NULL))
        return copy(w, v);
    return parsed(w, seal_value(w->seal, json_write(v, w->arena), place, w->arena));
}

enum seal_result seal_again(const struct seal *seal, struct span json, struct span place,
                            struct arena *arena, struct span *ret, struct span *ret_why)
{
    struct opened_texts texts = seal_open_texts(seal, json, SEAL_TEXT_JSON, arena);
    struct span plain;
    if (!span_is_null(texts.missing_key)) {
        *ret_why = texts.missing_key;
        return SEAL_NO_KEY;
    }
    enum seal_result result = seal_open(seal, texts.text, place, arena, &plain, ret_why);
    if (result == SEAL_OPENED)
        *ret = seal_value(seal, plain, place, arena);
    return result;
}

static struct json_node *resealed(struct walk *w, const struct json_value *v, struct span place)
{
    struct span again, why;
    enum seal_result result =
        seal_again(w->seal, json_write(v, w->arena), place, w->arena, &again, &why);
    if (result == SEAL_OPENED)
        return parsed(w, again);
    if (w->result == SEAL_OPENED) {
        w->result = result;
        w->why = why;
    }
    return copy(w, v);
}

static struct json_node *value_node(struct walk *w, const struct json_value *v, struct span place)
{
    bool is_sealed = !span_is_null(seal_key_of(v));
    switch (w->act) {
    case SEAL_ACT_OPEN:
    case SEAL_ACT_SHOW:
        return is_sealed ? opened(w, v, place) : copy(w, v);
    case SEAL_ACT_SEAL:
        return sealed(w, v, place);
    case SEAL_ACT_RESEAL:
        return json_is(v, JSON_NULL) ? copy(w, v) : resealed(w, v, place);
    }
    return copy(w, v);
}

/* ---- the walk ---- */

static struct json_node *member_node(struct walk *w, const struct seal_scope *scope,
                                     struct span member, const struct json_value *v);

static struct json_node *walk(struct walk *w, const struct seal_scope *around,
                              const struct json_value *v)
{
    struct json_iter it = json_iter(v);
    if (json_is(v, JSON_ARRAY)) {
        struct json_node *array = json_new_array(w->b);
        while (json_next(&it))
            json_push(w->b, array, walk(w, around, it.value));
        return array;
    }
    if (!json_is(v, JSON_OBJECT))
        return copy(w, v);
    struct seal_scope scope = scope_in(around, v);
    struct json_node *object = json_new_object(w->b);
    while (json_next(&it))
        json_put(w->b, object, it.key, member_node(w, &scope, it.key, it.value));
    return object;
}

/* "detail" also names plain objects elsewhere, so it is a value only directly inside evidence. */
static struct json_node *evidence_node(struct walk *w, const struct seal_scope *scope,
                                       const struct json_value *evidence)
{
    if (!json_is(evidence, JSON_OBJECT))
        return walk(w, scope, evidence);
    struct span place = seal_operation_place(scope->operation, "evidence", w->arena);
    struct json_node *object = json_new_object(w->b);
    for (struct json_iter it = json_iter(evidence); json_next(&it);) {
        bool is_value = span_eq_text(it.key, "detail") || span_eq_text(it.key, "headers");
        json_put(w->b, object, it.key,
                 is_value ? value_node(w, it.value, place)
                          : member_node(w, scope, it.key, it.value));
    }
    return object;
}

static struct json_node *member_node(struct walk *w, const struct seal_scope *scope,
                                     struct span member, const struct json_value *v)
{
    if (span_eq_text(member, "evidence"))
        return evidence_node(w, scope, v);
    for (size_t i = 0; i < COUNT_OF(values); i++)
        if (span_eq(member, values[i].member))
            return value_node(w, v, place_of(w, scope, i));
    return is_plain_by_design(member) ? copy(w, v) : walk(w, scope, v);
}

static bool nothing_to_do(enum seal_act act, const struct seal *seal, struct span json)
{
    if (span_is_null(json))
        return true;
    if (act == SEAL_ACT_OPEN || act == SEAL_ACT_SHOW)
        return memmem(json.p, json.n, "\"$sealed\"", 9) == NULL;
    return !seal_is_on(seal);
}

enum seal_result seal_document(const struct seal *seal, enum seal_act act, struct span json,
                               const struct seal_scope *scope, struct arena *arena,
                               struct span *ret, struct span *ret_why)
{
    const struct json_value *v = NULL;
    struct json_error error;
    struct json_limits limits = {.any_number = true};
    if (act == SEAL_ACT_SHOW)
        json = seal_open_texts(seal, json, SEAL_TEXT_SHOW, arena).text;
    struct arena *scratch CLEANUP(arena_drop) = nothing_to_do(act, seal, json) ? NULL : arena_new();
    if (scratch == NULL || !json_parse(json, &limits, scratch, &v, &error)) {
        *ret = json;
        return SEAL_OPENED;
    }
    struct walk w = {.seal = seal, .act = act, .arena = scratch, .result = SEAL_OPENED};
    w.b = json_builder_new(scratch);
    bool whole = !span_is_null(seal_key_of(v));
    struct json_node *root = whole                  ? value_node(&w, v, run_place(&w, scope, "event"))
                             : act == SEAL_ACT_SEAL ? evidence_node(&w, scope, v)
                                                    : walk(&w, scope, v);
    if (w.result != SEAL_OPENED) {
        *ret_why = arena_dup(arena, w.why);
        return w.result;
    }
    struct text out CLEANUP(text_free) = TEXT_EMPTY;
    json_build_into(root, &out);
    arena_drop(&scratch); /* before the next copy is made */
    *ret = arena_dup(arena, text_span(&out));
    return SEAL_OPENED;
}
