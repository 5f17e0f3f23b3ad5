// Selects a call's key and amount, and stores them with the call.
#include "schemas/messages/rate_key.h"

#include <string.h>

#include "schemas/codec/canon.h"

struct span rate_key_select(const struct json_value *request, struct span key_by,
                            struct arena *arena)
{
    const struct json_value *key = key_by.n > 0 ? json_pointer(request, key_by, NULL) : NULL;
    if (key == NULL || json_is(key, JSON_NULL))
        return SPAN_NULL;
    return json_is(key, JSON_STRING) ? json_text(key) : canon_write(key, arena);
}

static bool mentions(struct span declaration, const char *option)
{
    return declaration.n > 0 &&
           memmem(declaration.p, declaration.n, option, strlen(option)) != NULL;
}

struct span rate_key_declare(struct span declaration, struct span request, struct arena *arena)
{
    const struct json_value *declared, *body;
    struct json_error error;
    if (!(mentions(declaration, "\"key_by\"") || mentions(declaration, "\"budget_of\"")) ||
        !json_parse(declaration, NULL, arena, &declared, &error) ||
        !json_parse(request, NULL, arena, &body, &error))
        return declaration;
    struct span key = rate_key_select(body, json_text(json_get(declared, "key_by")), arena);
    struct span budget_of = json_text(json_get(declared, "budget_of"));
    const struct json_value *amount = budget_of.n > 0 ? json_pointer(body, budget_of, NULL) : NULL;
    if (span_is_null(key) && !json_is(amount, JSON_NUMBER))
        return declaration;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *keyed = json_new_copy(b, declared);
    if (!span_is_null(key))
        json_set(b, keyed, SPAN_LIT("rate_key"), json_new_text(b, digest_span(key, arena)));
    if (json_is(amount, JSON_NUMBER))
        json_set(b, keyed, SPAN_LIT("budget_amount"), json_new_copy(b, amount));
    return json_build(b, keyed);
}
