/* Builds the "entity" field of a handler's context. */
#include "schemas/messages/entity.h"

struct span entity_context(struct span stored, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value;
    struct json_error error;
    if (!json_parse(stored, &limits, arena, &value, &error))
        return SPAN_LIT("{\"state\":null}");
    struct json_builder *b = json_builder_new(arena);
    struct json_node *entity = json_new_object(b);
    if (json_get(value, "output") != NULL)
        json_put_copy(b, entity, "state", json_get(value, "output"));
    return json_build(b, entity);
}
