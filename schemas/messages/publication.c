#include "schemas/messages/publication.h"

#include <string.h>

#include "schemas/protect/seal.h"

/* Many serializers write an unset field as null. */
static const struct json_value *optional(const struct json_value *object, const char *name)
{
    const struct json_value *v = json_get(object, name);
    return json_is(v, JSON_NULL) ? NULL : v;
}

static bool read_base64(const struct json_value *v, struct arena *arena, struct span *ret)
{
    static const char alphabet[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    struct span text = json_text(v);
    *ret = v == NULL || json_is(v, JSON_NULL) ? SPAN_NULL : SPAN_LIT("");
    if (text.n == 0)
        return span_is_null(*ret) || json_is(v, JSON_STRING);
    /* OpenSSL would accept white space, and padding in the middle. */
    size_t data_n = text.n;
    while (data_n > 0 && text.n - data_n < 2 && text.p[data_n - 1] == '=')
        data_n--;
    for (size_t i = 0; i < data_n; i++)
        if (memchr(alphabet, text.p[i], sizeof alphabet - 1) == NULL)
            return false;
    return from_base64(text, arena, ret);
}

static const char *read_headers(const struct json_value *headers, bool base64, struct arena *arena,
                                struct publication *p)
{
    if (headers != NULL && !json_is(headers, JSON_OBJECT))
        return "the headers must be an object";
    for (struct json_iter it = json_iter(headers); json_next(&it);) {
        struct raw_header *h = &p->headers[p->n_headers++];
        *h = (struct raw_header){.name = it.key, .value = json_text(it.value)};
        if (it.key.n == 0 || span_eq_text(it.key, PUBLICATION_ID_HEADER))
            return "a header name is empty or is \"" PUBLICATION_ID_HEADER "\", which is reserved";
        if (!json_is(it.value, JSON_STRING) || (base64 && !read_base64(it.value, arena, &h->value)))
            return arena_printf(arena, "header \"%.*s\" must be %s", SPAN_ARG(it.key),
                                base64 ? "padded base64" : "a string");
    }
    return NULL;
}

static size_t size_of(const struct publication *p)
{
    size_t n = p->key.n + p->value.n;
    for (size_t i = 0; i < p->n_headers; i++)
        n += p->headers[i].name.n + p->headers[i].value.n;
    return n;
}

static const char *read_content(const struct json_value *item, struct arena *arena,
                                struct publication *p)
{
    const struct json_value *key = optional(item, "key"), *value = optional(item, "value");
    const struct json_value *texts = optional(item, "headers");
    const struct json_value *binaries = optional(item, "headers_base64");
    if (!read_base64(optional(item, "key_base64"), arena, &p->key) ||
        !read_base64(optional(item, "value_base64"), arena, &p->value))
        return "\"key_base64\" and \"value_base64\" must be padded base64";
    if ((key != NULL && !span_is_null(p->key)) || (value != NULL && !span_is_null(p->value)))
        return "give the key and the value either plainly or in base64, not both";
    if (key != NULL && !json_is(key, JSON_STRING))
        return "\"key\" must be a string";
    p->key = key != NULL ? json_text(key) : p->key;
    p->value = value != NULL ? json_write(value, arena) : p->value;
    if (json_count(texts) + json_count(binaries) > PUBLICATION_MAX_HEADERS)
        return arena_printf(arena, "a message has at most %d headers", PUBLICATION_MAX_HEADERS);
    p->headers =
        arena_array(arena, json_count(texts) + json_count(binaries) + 1, sizeof *p->headers);
    const char *problem = read_headers(texts, false, arena, p);
    return problem != NULL ? problem : read_headers(binaries, true, arena, p);
}

bool publication_read(const struct json_value *item, struct arena *arena, struct publication *ret,
                      struct span *ret_why)
{
    const struct span fields[] = {
        SPAN_LIT("topic"),        SPAN_LIT("key"),     SPAN_LIT("key_base64"),    SPAN_LIT("value"),
        SPAN_LIT("value_base64"), SPAN_LIT("headers"), SPAN_LIT("headers_base64")};
    *ret = (struct publication){.topic = json_text(json_get(item, "topic"))};
    struct span other =
        json_is(item, JSON_OBJECT) ? json_other_member(item, fields, COUNT_OF(fields)) : SPAN_NULL;
    const char *problem = span_is_null(ret->topic) ? "a message is an object with a \"topic\""
                          : !span_is_null(other)
                              ? arena_printf(arena, "unknown field \"%.*s\"", SPAN_ARG(other))
                              : read_content(item, arena, ret);
    if (problem == NULL && size_of(ret) > PUBLICATION_MAX_BYTES)
        problem = arena_printf(arena, "key, value and headers have %zu bytes; the limit is %d",
                               size_of(ret), PUBLICATION_MAX_BYTES);
    *ret_why = span_of(problem);
    return problem == NULL;
}

static struct json_node *base64_node(struct json_builder *b, struct span data, struct arena *arena)
{
    return json_new_text(b, span_is_null(data) ? SPAN_NULL : to_base64(data, arena));
}

struct span publication_encode(const struct publication *p, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *body = json_new_object(b), *headers = json_new_array(b);
    json_put_node(b, body, "key", base64_node(b, p->key, arena));
    json_put_node(b, body, "value", base64_node(b, p->value, arena));
    for (size_t i = 0; i < p->n_headers; i++) {
        json_push(b, headers, base64_node(b, p->headers[i].name, arena));
        json_push(b, headers, base64_node(b, p->headers[i].value, arena));
    }
    json_put_node(b, body, "headers", headers);
    return json_build(b, body);
}

bool publication_decode(struct span body, struct arena *arena, struct publication *ret)
{
    const struct json_value *v;
    struct json_error error;
    if (!json_parse(body, NULL, arena, &v, &error))
        return false;
    const struct json_value *headers = json_get(v, "headers");
    if (!json_is(headers, JSON_ARRAY) || json_count(headers) % 2 != 0 ||
        !read_base64(json_get(v, "key"), arena, &ret->key) ||
        !read_base64(json_get(v, "value"), arena, &ret->value))
        return false;
    ret->n_headers = json_count(headers) / 2;
    ret->headers = arena_array(arena, ret->n_headers + 3, sizeof *ret->headers);
    for (struct json_iter it = json_iter(headers); json_next(&it);) {
        struct raw_header *h = &ret->headers[it.index / 2];
        if (!read_base64(it.value, arena, it.index % 2 == 0 ? &h->name : &h->value))
            return false;
    }
    return true;
}
