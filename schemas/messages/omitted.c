#include "schemas/messages/omitted.h"

#include <string.h>

bool omitted_is_result(struct span json)
{
    return span_eq_text(json, OMITTED_RESULT) || span_eq_text(json, "{\"" OMITTED_KEY "\": true}");
}

bool omitted_result_may_be_in(struct span operations)
{
    return operations.n > 0 &&
           memmem(operations.p, operations.n, OMITTED_KEY, strlen(OMITTED_KEY)) != NULL;
}

struct span omitted_result_in(struct span operations, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *list;
    struct json_error error;
    if (!omitted_result_may_be_in(operations) ||
        !json_parse(operations, &limits, arena, &list, &error))
        return SPAN_NULL;
    for (struct json_iter it = json_iter(list); json_next(&it);) {
        const struct json_value *result = json_get(it.value, "result");
        struct span original = json_text(json_get(it.value, "adopted_from"));
        if (json_count(result) == 1 && json_bool(json_get(result, OMITTED_KEY)))
            return original.n > 0 ? original : json_text(json_get(it.value, "operation_id"));
    }
    return SPAN_NULL;
}
