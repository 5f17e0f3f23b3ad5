// The digest is over the text that PostgreSQL prints for a jsonb value, so that enqueue() can
// compute it without a serializer of its own.
#include "schemas/codec/input_digest.h"

#include <stdlib.h>

#include "schemas/codec/canon_int.h"
#include "schemas/codec/decimal.h"
#include "schemas/codec/json_int.h"

struct member {
    struct span key;
    const struct json_value *value;
};

static void write_value(struct canon_out *out, const struct json_value *v);

static void write_number(struct canon_out *out, struct span number)
{
    struct decimal d;
    char text[DECIMAL_TEXT_SIZE];
    if (!decimal_parse(number, &d)) {
        canon_bytes(out, number.p, number.n);
    } else if (d.count == 0) {
        canon_bytes(out, "0", 1);
    } else {
        d.scale = d.count > d.point ? d.count - d.point : 0;
        canon_bytes(out, text, decimal_format_plain(&d, text));
    }
}

static int compare_members(const void *a, const void *b)
{
    struct span x = ((const struct member *)a)->key;
    struct span y = ((const struct member *)b)->key;
    if (x.n != y.n)
        return x.n < y.n ? -1 : 1;
    return memcmp(x.p, y.p, x.n);
}

static void write_members(struct canon_out *out, struct member *members, size_t n)
{
    if (n > 1)
        qsort(members, n, sizeof *members, compare_members);
    canon_bytes(out, "{", 1);
    for (size_t i = 0; i < n; i++) {
        canon_bytes(out, ", ", i > 0 ? 2 : 0);
        canon_text(out, members[i].key);
        canon_bytes(out, ": ", 2);
        write_value(out, members[i].value);
    }
    canon_bytes(out, "}", 1);
}

static void write_object(struct canon_out *out, const struct json_value *v)
{
    struct member *members = arena_array(out->arena, json_count(v) + 1, sizeof *members);
    size_t n = 0;
    for (struct json_iter it = json_iter(v); json_next(&it);)
        members[n++] = (struct member){it.key, it.value};
    write_members(out, members, n);
}

// Python's dict with keys that are not strings is a list of pairs.
static void write_pairs(struct canon_out *out, const struct json_value *pairs)
{
    struct member *members = arena_array(out->arena, json_count(pairs) + 1, sizeof *members);
    size_t n = 0;
    for (struct json_iter it = json_iter(pairs); json_next(&it);) {
        struct canon_out key = {.arena = out->arena};
        write_value(&key, json_at(it.value, 0));
        size_t quotes = key.n > 0 && key.p[0] == '"' ? 1 : 0;
        members[n++] = (struct member){{key.p + quotes, key.n - 2 * quotes}, json_at(it.value, 1)};
    }
    write_members(out, members, n);
}

static bool is_pairs(const struct json_value *v)
{
    for (struct json_iter it = json_iter(v); json_next(&it);)
        if (!json_is(it.value, JSON_ARRAY) || json_count(it.value) != 2)
            return false;
    return json_is(v, JSON_ARRAY);
}

// Writes what a sender that does not preserve types sends for the value.
static void write_tagged(struct canon_out *out, struct span tag, const struct json_value *value)
{
    struct span text = json_text(value);
    const struct json_value *number = NULL;
    struct json_error error;
    const char *zone = text.n > 0 ? memchr(text.p, '[', text.n) : NULL;
    if (span_eq_text(tag, "$datetime") && zone != NULL)
        canon_text(out, (struct span){text.p, (size_t)(zone - text.p)});
    else if (span_eq_text(tag, "$dict") && is_pairs(value))
        write_pairs(out, value);
    else if ((span_eq_text(tag, "$bigint") || span_eq_text(tag, "$float")) && text.n > 0 &&
             json_parse(text, NULL, out->arena, &number, &error) && json_is(number, JSON_NUMBER))
        write_value(out, number);
    else
        write_value(out, value);
}

static void write_array(struct canon_out *out, const struct json_value *v)
{
    size_t n = 0;
    canon_bytes(out, "[", 1);
    for (struct json_iter it = json_iter(v); json_next(&it); n++) {
        canon_bytes(out, ", ", n > 0 ? 2 : 0);
        write_value(out, it.value);
    }
    canon_bytes(out, "]", 1);
}

static void write_value(struct canon_out *out, const struct json_value *v)
{
    char number[JSON_NUMBER_SIZE];
    struct span tag = json_count(v) == 2 ? json_text(json_get(v, "$holdfast")) : SPAN_NULL;
    if (!span_is_null(tag) && json_get(v, "value") != NULL) {
        write_tagged(out, tag, json_get(v, "value"));
    } else if (json_is(v, JSON_OBJECT)) {
        write_object(out, v);
    } else if (json_is(v, JSON_ARRAY)) {
        write_array(out, v);
    } else if (json_is(v, JSON_NUMBER)) {
        write_number(out, json_number_text(v, number));
    } else if (json_is(v, JSON_STRING)) {
        canon_text(out, json_text(v));
    } else {
        const char *word = json_bool(v) ? "true" : "false";
        word = json_is(v, JSON_BOOL) ? word : "null";
        canon_bytes(out, word, strlen(word));
    }
}

struct span input_digest(const struct json_value *input, struct arena *arena)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct canon_out out = {.arena = scratch};
    write_value(&out, input);
    return digest_span(canon_end(&out), arena);
}
