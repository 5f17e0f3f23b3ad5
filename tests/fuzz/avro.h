#ifndef HOLDFAST_TESTS_FUZZ_AVRO_H
#define HOLDFAST_TESTS_FUZZ_AVRO_H

/* The input is a schema, a newline and a Kafka value. Whatever decodes must be JSON of limited
 * size. tests/unit/schemas_avro_test.c replays the corpus. */

#include "schemas/messages/format.h"
#include "schemas/messages/source.h"

static inline struct schema fuzz_avro_find(void *opaque, const char *id, const char *subject,
                                           int64_t timestamp_ms)
{
    (void)timestamp_ms;
    CHECK(strlen(id) <= 36 && subject[0] == 't');
    return (struct schema){.state = SCHEMA_AVRO, .type = *(const struct avro_type **)opaque};
}

static inline void fuzz_avro_record(const struct avro_type *type, struct span value,
                                    enum config_source_format format, struct arena *arena)
{
    static const struct raw_header header = {{"__key_schema_id", 15}, {"\0\0\0\0\1", 5}};
    const struct config_topic_source source = {.topic = "t", .task_id = "key", .format = format};
    const struct config cfg = {.sources = &source, .n_sources = 1};
    const struct schema_lookup lookup = {fuzz_avro_find, (void *)&type};
    const struct raw_record record = {.topic = SPAN_LIT("t"),
                                      .key = value.n % 2 ? value : SPAN_NULL,
                                      .value = value,
                                      .headers = &header,
                                      .n_headers = 1};
    struct raw_record event;
    CHECK(format_convert(&cfg, &lookup, &record, arena, &event));
    CHECK(event.undecodable != NULL ? event.undecodable->detail.n > 0
                                    : event.value.n <= MESSAGE_MAX_BYTES);
}

static inline void fuzz_avro(struct span bytes, struct arena *arena)
{
    enum { MAX_JSON = 20000, PREFIX = 5 };
    const char *newline = bytes.n > 0 ? memchr(bytes.p, '\n', bytes.n) : NULL, *problem = NULL;
    if (newline == NULL)
        return;
    struct span schema = {bytes.p, (size_t)(newline - bytes.p)}, text;
    struct span value = {newline + 1, bytes.n - schema.n - 1};
    const struct avro_type *type = avro_type_parse(&schema, 1, arena, &problem);
    CHECK((type == NULL) == (problem != NULL));
    if (type == NULL || value.n < PREFIX)
        return;
    struct json_error error;
    const struct json_value *v;
    if (!avro_decode(type, (struct span){value.p + PREFIX, value.n - PREFIX}, MAX_JSON,
                     &(struct logical_types){.convert = CONNECT_ALL}, arena, &text, &error)) {
        CHECK(error.detail.n > 0);
        if (strcmp(error.reason, "too_large") == 0)
            return; /* the full limit would only make fuzzing slow */
    } else if (!json_parse(text, NULL, arena, &v, &error)) {
        CHECK(strcmp(error.reason, "bad_text") == 0 || strcmp(error.reason, "duplicate_key") == 0);
    }
    fuzz_avro_record(type, value, SOURCE_FORMAT_AVRO, arena);
    fuzz_avro_record(type, value, SOURCE_FORMAT_BYTES, arena);
}

#endif
