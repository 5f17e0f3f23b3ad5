// Finds the spellings that decoders accept for a budget's amount or key, but a JSON pointer does
// not.
#include "schemas/messages/ambiguous.h"

#include <string.h>

static bool take(struct span *s, const char *prefix)
{
    size_t n = strlen(prefix);
    if (s->n < n || memcmp(s->p, prefix, n) != 0)
        return false;
    *s = (struct span){s->p + n, s->n - n};
    return true;
}

// The next byte of a name without its case and word separators, or -1 at its end.
static int next_folded(struct span *name)
{
    while (take(name, "_") || take(name, "-"))
        continue;
    if (take(name, "\xC5\xBF")) // Go also reads the long s and the Kelvin sign as ASCII letters
        return 's';
    if (take(name, "\xE2\x84\xAA"))
        return 'k';
    if (name->n == 0)
        return -1;
    int c = (unsigned char)*name->p;
    *name = (struct span){name->p + 1, name->n - 1};
    return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c;
}

static bool fold_alike(struct span a, struct span b)
{
    for (int c; (c = next_folded(&a)) == next_folded(&b);)
        if (c < 0)
            return true;
    return false;
}

// Removes the text up to the next separator, which is not the first byte, and returns it.
static struct span take_until(struct span *s, char separator)
{
    const char *end = memchr(s->p + 1, separator, s->n - 1);
    struct span part = {s->p, end != NULL ? (size_t)(end - s->p) : s->n};
    *s = (struct span){s->p + part.n, s->n - part.n};
    return part;
}

static bool path_is_ambiguous(const struct json_value *value, struct span pointer,
                              struct arena *arena)
{
    while (pointer.n > 0 && value != NULL && !json_is(value, JSON_NULL)) {
        struct span step = take_until(&pointer, '/');
        const struct json_value *next = json_pointer(value, step, NULL);
        // An SDK may bind a bare value to a parameter, or unpack a tagged one into fields.
        if (next == NULL && (!json_is(value, JSON_OBJECT) || json_get(value, "$holdfast") != NULL))
            return true;
        for (struct json_iter it = json_iter(value); json_is(value, JSON_OBJECT) && json_next(&it);)
            if (it.value != next &&
                fold_alike(json_pointer_append(SPAN_LIT(""), it.key, arena), step))
                return true;
        value = next;
    }
    return false;
}

static bool has_alias(const struct json_value *request, struct span aliases)
{
    for (; aliases.n > 0; (void)take(&aliases, ","))
        if (json_pointer(request, take_until(&aliases, ','), NULL) != NULL)
            return true;
    return false;
}

static bool is_plain_integer(struct span s)
{
    bool negative = take(&s, "-");
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] < '0' || s.p[i] > '9')
            return false;
    return s.n > 0 && (s.p[0] != '0' || (s.n == 1 && !negative));
}

static bool is_plain_uuid(struct span s)
{
    for (size_t i = 0; i < s.n; i++) {
        bool is_hex = (s.p[i] >= '0' && s.p[i] <= '9') || (s.p[i] >= 'a' && s.p[i] <= 'f');
        if (i == 8 || i == 13 || i == 18 || i == 23 ? s.p[i] != '-' : !is_hex)
            return false;
    }
    return s.n == 36;
}

// Each spelling of one key would otherwise have a budget of its own.
static bool key_is_ambiguous(const struct json_value *key, struct span type)
{
    if (json_get(key, "$holdfast") != NULL)
        key = json_get(key, "value");
    if (key == NULL || json_is(key, JSON_NULL))
        return false;
    if (span_eq_text(type, "number"))
        return !json_is(key, JSON_NUMBER) && !is_plain_integer(json_text(key));
    return span_eq_text(type, "uuid") && !is_plain_uuid(json_text(key));
}

bool request_is_ambiguous(const struct json_value *declared, const struct json_value *request,
                          struct arena *arena)
{
    bool by_key = json_get(declared, "key_budget") != NULL || json_get(declared, "budget") != NULL;
    if (!by_key && json_get(declared, "total_budget") == NULL)
        return false;
    struct span key_by = by_key ? json_text(json_get(declared, "key_by")) : SPAN_NULL;
    return path_is_ambiguous(request, json_text(json_get(declared, "budget_of")), arena) ||
           has_alias(request, json_text(json_get(declared, "budget_aliases"))) ||
           (key_by.n > 0 && json_pointer(request, key_by, NULL) != NULL &&
            (path_is_ambiguous(request, key_by, arena) ||
             key_is_ambiguous(json_pointer(request, key_by, NULL),
                              json_text(json_get(declared, "budget_key_type")))));
}
