#include "admin/value.h"

#include "base/text.h"

static const struct json_value *with_node(struct json_builder *b, const struct json_value *object,
                                          const char *key, struct json_node *node)
{
    struct json_node *copy = object != NULL ? json_new_copy(b, object) : json_new_object(b);
    json_set(b, copy, span_of(key), node);
    return json_seal(b, copy);
}

const struct json_value *value_with(struct arena *arena, const struct json_value *object,
                                    const char *key, const struct json_value *value)
{
    struct json_builder *b = json_builder_new(arena);
    return with_node(b, object, key, json_new_copy(b, value));
}

const struct json_value *value_with_text(struct arena *arena, const struct json_value *object,
                                         const char *key, struct span text)
{
    struct json_builder *b = json_builder_new(arena);
    return with_node(b, object, key, json_new_text(b, value_utf8(arena, text)));
}

const struct json_value *value_with_integer(struct arena *arena, const struct json_value *object,
                                            const char *key, int64_t n)
{
    struct json_builder *b = json_builder_new(arena);
    return with_node(b, object, key, json_new_integer(b, n));
}

const struct json_value *value_with_true(struct arena *arena, const struct json_value *object,
                                         const char *key)
{
    struct json_builder *b = json_builder_new(arena);
    return with_node(b, object, key, json_new_bool(b, true));
}

struct span value_utf8(struct arena *arena, struct span bytes)
{
    if (span_is_null(bytes))
        return bytes;
    char *copy = arena_dup_text(arena, bytes);
    for (size_t i = 0; i < bytes.n; i++)
        if (copy[i] == '\0')
            copy[i] = '?';
    text_make_utf8(copy);
    return (struct span){copy, bytes.n};
}
