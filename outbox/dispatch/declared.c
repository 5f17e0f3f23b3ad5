// outbox/dispatch/declared.c: the bytes that are sent, as they were declared when the operation was
// registered.
#include "outbox/dispatch/dispatch_int.h"

#include <string.h>

#include "schemas/codec/canon.h"

// ---- the body ----

// The value with `text` as a new member at the pointer's rest; objects on the way are made. NULL:
// there is something already, or something that is no object is in the way.
static struct json_node *with_text(struct json_builder *b, const struct json_value *value,
                                   struct span rest, struct span text)
{
    if (value != NULL && !json_is(value, JSON_OBJECT)) {
        return NULL;
    }
    const char *slash = rest.n == 0 ? NULL : memchr(rest.p, '/', rest.n);
    struct span name = {.p = rest.p, .n = slash == NULL ? rest.n : (size_t)(slash - rest.p)};
    const struct json_value *present = json_get_span(value, name);
    struct json_node *object = json_new_object(b);
    for (struct json_iter it = json_iter(value); value != NULL && json_next(&it);) {
        if (!span_eq(it.key, name)) {
            json_put(b, object, it.key, json_new_copy(b, it.value));
        }
    }
    struct json_node *member = NULL;
    if (slash != NULL) {
        struct span deeper = {.p = slash + 1, .n = rest.n - name.n - 1};
        member = with_text(b, present, deeper, text);
    } else if (present == NULL) {
        member = json_new_text(b, text);
    }
    if (member == NULL) {
        return NULL;
    }
    json_put(b, object, name, member);
    return object;
}

bool declared_body(struct dispatch *d, const struct config_tool *tool, const char **ret_refused)
{
    *ret_refused = NULL;
    const struct json_value *request = NULL;
    struct json_error error;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    if (!json_parse(d->claim.request_body.text, NULL, scratch, &request, &error)) {
        return false;
    }
    d->body = arena_dup(d->arena, canon_write(request, scratch));
    struct digest digest = digest_bytes(canon_by_value(d->body, scratch));
    if (!span_eq_text(d->claim.request_digest, digest.text)) {
        return false;
    }
    if (tool->key_field[0] == '\0') {
        return true;
    }
    struct json_builder *b = json_builder_new(scratch);
    struct json_node *root =
        with_text(b, request, span_of(tool->key_field + 1), d->claim.external_key);
    if (root == NULL) {
        *ret_refused = "cannot insert the key into the request at the tool's key_field";
        return false;
    }
    d->body = canon_write(json_seal(b, root), d->arena);
    return true;
}
