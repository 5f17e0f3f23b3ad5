/* Finds the part of an event that a selector names. */
#include "schemas/messages/selector.h"

#include <stdlib.h>
#include <strings.h>

#include "schemas/messages/message_int.h"
#include "schemas/protect/seal.h"

/* Big-endian, as Java's LongSerializer and IntegerSerializer write it. */
static struct span binary_key(const struct json_value *record, size_t size, struct arena *arena)
{
    struct span bytes;
    if (!from_base64(json_text(json_get(record, "key_base64")), arena, &bytes) || bytes.n != size)
        return SPAN_NULL;
    int64_t n = (unsigned char)bytes.p[0] >= 0x80 ? -1 : 0;
    for (size_t i = 0; i < size; i++)
        n = n * 256 + (unsigned char)bytes.p[i];
    return span_of(arena_printf(arena, "%lld", (long long)n));
}

/* The last header of that name, as {name, value} or {name, base64}; NULL if there is none. */
static const struct json_value *last_header(const struct json_value *record, const char *name)
{
    const struct json_value *found = NULL;
    for (struct json_iter it = json_iter(json_get(record, "headers")); json_next(&it);)
        if (strcasecmp(json_text(json_get(it.value, "name")).p, name) == 0)
            found = it.value;
    return found;
}

static struct span header(const struct json_value *record, const char *name)
{
    struct span found = SPAN_NULL;
    if (strncmp(name, "ce_", 3) == 0)
        found = json_text(json_get(json_get(record, "cloud_event"), name + 3));
    return !span_is_null(found) ? found : json_text(json_get(last_header(record, name), "value"));
}

static int64_t number(const struct json_value *record, const char *name, struct arena *arena)
{
    return strtoll(json_write(json_get(record, name), arena).p, NULL, 10);
}

const struct json_value *selector_pointer(const struct json_value *value, struct span pointer)
{
    const struct json_value *found = json_pointer(value, pointer, NULL);
    return json_get(found, "$holdfast") != NULL ? json_get(found, "value") : found;
}

struct span selector_text(const char *selector, const struct json_value *value,
                          const struct json_value *kafka_record, struct arena *arena)
{
    if (selector[0] == '/')
        return scalar_text(selector_pointer(value, span_of(selector)), arena);
    if (!json_is(kafka_record, JSON_OBJECT))
        return SPAN_NULL;
    const struct json_value *key = json_get(kafka_record, "key");
    if (strcmp(selector, "key") == 0 && (json_is(key, JSON_OBJECT) || json_is(key, JSON_ARRAY)))
        return json_write(key, arena);
    if (strncmp(selector, "key:/", 5) == 0)
        return scalar_text(json_pointer(key, span_of(selector + 4), NULL), arena);
    if (strncmp(selector, "key:", 4) == 0)
        return binary_key(kafka_record, strcmp(selector, "key:long") == 0 ? 8 : 4, arena);
    if (strncmp(selector, "header:", 7) == 0)
        return header(kafka_record, selector + 7);
    if (strcmp(selector, "position") == 0) {
        const struct raw_record position = {
            .topic = json_text(json_get(kafka_record, "topic")),
            .partition = (int32_t)number(kafka_record, "partition", arena),
            .offset = number(kafka_record, "offset", arena),
            .timestamp_ms = number(kafka_record, "timestamp_ms", arena)};
        return message_position_id(&position, arena);
    }
    return scalar_text(
        json_get(kafka_record, strcmp(selector, "timestamp") == 0 ? "timestamp_ms" : selector),
        arena);
}

bool selector_is_unreadable(const char *selector, const struct json_value *kafka_record,
                            struct arena *arena)
{
    if (selector[0] == '/' || !span_is_null(selector_text(selector, NULL, kafka_record, arena)))
        return false;
    if (strncmp(selector, "header:", 7) == 0)
        return json_get(last_header(kafka_record, selector + 7), "base64") != NULL;
    const struct json_value *key = json_get(kafka_record, "key");
    if (strncmp(selector, "key:/", 5) == 0 &&
        (json_is(key, JSON_OBJECT) || json_is(key, JSON_ARRAY))) {
        const struct json_value *field = json_pointer(key, span_of(selector + 4), NULL);
        return field != NULL && !json_is(field, JSON_NULL);
    }
    return strncmp(selector, "key", 3) == 0 &&
           json_text(json_get(kafka_record, "key_base64")).n > 0;
}
