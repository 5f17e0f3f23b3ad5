#include "schemas/messages/undo.h"

#include "schemas/codec/canon.h"
#include "schemas/codec/json_ref.h"
#include "schemas/messages/omitted.h"

static const char default_template[] =
    "{\"operation_id\":{\"$ref\":\"/operation_id\"},\"key\":{\"$ref\":\"/key\"},"
    "\"remote_id\":{\"$ref\":\"/remote_id\"},\"result\":{\"$ref\":\"/result\"}}";

static const char *const members[] = {"operation_id", "key",     "run_id",
                                      "tenant_id",    "task_id", "step_id",
                                      "remote_id",    "request", "result"};

struct filling {
    struct arena *arena;
    struct json_builder *b;
    const struct json_value *source; /* NULL: only checked */
    bool absent_is_null;
};

static bool is_member(struct span pointer)
{
    for (size_t i = 0; i < COUNT_OF(members); i++) {
        struct span name = span_of(members[i]);
        if (pointer.n > name.n && pointer.p[0] == '/' &&
            span_eq((struct span){pointer.p + 1, name.n}, name) &&
            (pointer.n == name.n + 1 || pointer.p[name.n + 1] == '/'))
            return true;
    }
    return false;
}

static struct json_node *fill(void *opaque, const struct json_value *ref, struct span place,
                              struct json_ref_fault *ret_fault)
{
    struct filling *f = opaque;
    struct span pointer = json_ref_pointer(ref);
    ret_fault->place = place;
    if (!is_member(pointer)) {
        ret_fault->detail = SPAN_LIT(
            "a reference must be an object whose only field is $ref: /operation_id, /key, "
            "/run_id, /tenant_id, /task_id, /step_id, /remote_id, /request/… or /result/…");
        return NULL;
    }
    const struct json_value *value =
        f->source == NULL ? NULL : json_pointer(f->source, pointer, NULL);
    if (value == NULL && f->source != NULL && !f->absent_is_null) {
        ret_fault->detail =
            span_of(arena_printf(f->arena, "\"%.*s\" does not exist in this operation", SPAN_ARG(pointer)));
        return NULL;
    }
    return json_new_copy(f->b, value);
}

static void put_json(struct json_builder *b, struct json_node *o, const char *key, struct span text,
                     bool keep_null, struct arena *arena)
{
    const struct json_limits any_number = {.any_number = true};
    const struct json_value *value = NULL;
    struct json_error error;
    if (!span_is_null(text) && json_parse(text, &any_number, arena, &value, &error) &&
        (keep_null || !json_is(value, JSON_NULL)))
        json_put_copy(b, o, key, value);
}

static const struct json_value *source_of(const struct undo_source *of, bool for_template,
                                          struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    char run_id[UUID_TEXT_SIZE];
    json_put_text(b, o, "operation_id", of->operation_id);
    json_put_text(b, o, "key", of->key);
    json_put_text(b, o, "run_id", span_of(uuid_format(of->run_id, run_id)));
    json_put_text(b, o, "tenant_id", of->tenant_id);
    json_put_text(b, o, "task_id", of->task_id);
    json_put_text(b, o, "step_id", of->step_id);
    if (!span_is_null(of->remote_id))
        json_put_text(b, o, "remote_id", of->remote_id);
    put_json(b, o, "request", of->request, true, arena);
    /* A template that refers to an omitted result is refused, as for any absent value. */
    if (!for_template || !omitted_is_result(of->result))
        put_json(b, o, "result", of->result, of->null_is_result, arena);
    return json_seal(b, o);
}

/* The filled template as text, or the null span with *ret_why. */
static struct span filled(struct span template, struct filling *f, struct span *ret_why)
{
    const struct json_value *root = NULL;
    struct json_error error;
    struct json_ref_fault fault = {.detail = SPAN_NULL};
    if (!json_parse(template, NULL, f->arena, &root, &error)) {
        *ret_why = span_of(
            arena_printf(f->arena, "%.*s: %.*s", SPAN_ARG(error.place), SPAN_ARG(error.detail)));
        return SPAN_NULL;
    }
    if (!json_is(root, JSON_OBJECT)) {
        *ret_why = SPAN_LIT("a request is a JSON object");
        return SPAN_NULL;
    }
    f->b = json_builder_new(f->arena);
    struct json_node *node = json_ref_fill(f->b, root, SPAN_LIT(""), fill, f, f->arena, &fault);
    if (node == NULL) {
        *ret_why = span_of(
            arena_printf(f->arena, "%.*s: %.*s", SPAN_ARG(fault.place), SPAN_ARG(fault.detail)));
        return SPAN_NULL;
    }
    return json_build(f->b, node);
}

bool undo_request(struct span template, const struct undo_source *of, struct arena *arena,
                  struct span *ret_body, struct span *ret_why)
{
    bool given = template.n > 0;
    struct filling f = {
        .arena = arena, .source = source_of(of, given, arena), .absent_is_null = !given};
    struct span text = filled(given ? template : span_of(default_template), &f, ret_why);
    if (span_is_null(text))
        return false;
    /* Parsed again under the strict rules: what came in by reference must be fit for a digest. */
    const struct json_value *value = NULL;
    struct json_error error;
    if (!json_parse(text, NULL, arena, &value, &error)) {
        *ret_why = span_of(
            arena_printf(arena, "%.*s: %.*s", SPAN_ARG(error.place), SPAN_ARG(error.detail)));
        return false;
    }
    *ret_body = canon_write(value, arena);
    return true;
}

bool undo_template_check(struct span template, struct arena *arena, struct span *ret_why)
{
    struct filling f = {.arena = arena};
    return template.n == 0 || !span_is_null(filled(template, &f, ret_why));
}
