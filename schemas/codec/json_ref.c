#include "schemas/codec/json_ref.h"

bool json_is_ref(const struct json_value *v)
{
    struct span target = json_text(json_get(v, "$ref"));
    /* The last two are likely typing mistakes, which must be reported and not sent. */
    return span_starts_with(target, SPAN_LIT("/")) ||
           span_starts_with(target, SPAN_LIT("steps/")) ||
           span_starts_with(target, SPAN_LIT("#/steps/"));
}

bool json_has_ref(const struct json_value *v)
{
    if (!json_is(v, JSON_ARRAY) && !json_is(v, JSON_OBJECT))
        return false;
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        if (json_has_ref(it.value))
            return true;
    }
    return json_is_ref(v);
}

struct span json_ref_pointer(const struct json_value *v)
{
    return json_count(v) == 1 ? json_text(json_get(v, "$ref")) : SPAN_NULL;
}

struct span json_ref_place(struct span parent, const struct json_iter *child, struct arena *arena)
{
    enum { LONGEST_PARENT = 256 };
    if (parent.n > LONGEST_PARENT)
        return parent;
    return span_is_null(child->key)
               ? span_of(arena_printf(arena, "%.*s/%zu", SPAN_ARG(parent), child->index))
               : json_pointer_append(parent, child->key, arena);
}

static struct json_node *fill_children(struct json_builder *b, const struct json_value *v,
                                       struct span place, json_ref_fn *fn, void *opaque,
                                       struct arena *arena, struct json_ref_fault *ret_fault)
{
    bool array = json_is(v, JSON_ARRAY);
    struct json_node *to = array ? json_new_array(b) : json_new_object(b);
    struct json_iter it = json_iter(v);
    while (json_next(&it)) {
        struct span at = json_ref_place(place, &it, arena);
        struct json_node *child = json_ref_fill(b, it.value, at, fn, opaque, arena, ret_fault);
        if (child == NULL)
            return NULL;
        if (array)
            json_push(b, to, child);
        else
            json_put(b, to, it.key, child);
    }
    return to;
}

struct json_node *json_ref_fill(struct json_builder *b, const struct json_value *v,
                                struct span place, json_ref_fn *fn, void *opaque,
                                struct arena *arena, struct json_ref_fault *ret_fault)
{
    if (json_is_ref(v))
        return fn(opaque, v, place, ret_fault);
    if (json_is(v, JSON_ARRAY) || json_is(v, JSON_OBJECT))
        return fill_children(b, v, place, fn, opaque, arena, ret_fault);
    return json_new_copy(b, v);
}
