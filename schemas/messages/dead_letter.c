#include "schemas/messages/dead_letter.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "schemas/codec/canon.h"

enum { OWN_HEADERS = 9 };

static void add(struct raw_header *headers, size_t *n, const char *name, struct span value)
{
    headers[(*n)++] = (struct raw_header){span_of(name), value};
}

static void add_number(struct raw_header *headers, size_t *n, const char *name, int64_t v,
                       struct arena *arena)
{
    add(headers, n, name, span_of(arena_printf(arena, "%lld", (long long)v)));
}

/* ---- reasons ---- */

static const struct {
    const char *word, *topics, *meaning;
} reasons[] = {
#define REJECT(ID, word, meaning) [DEAD_##ID] = {word, "tasks, intents", meaning},
#include "schemas/messages/reject.tbl.h"
#undef REJECT
#define DEAD_LETTER(ID, word, topics, meaning) [DEAD_##ID] = {word, topics, meaning},
#include "schemas/messages/dead_letter.tbl.h"
#undef DEAD_LETTER
};

enum dead_reason dead_reason_of(enum reject_reason reason)
{
    return (enum dead_reason)reason; /* both come out of one table */
}

const char *dead_reason_word(enum dead_reason reason)
{
    CHECK((size_t)reason < COUNT_OF(reasons));
    return reasons[reason].word;
}

const char *dead_reason_topics(enum dead_reason reason)
{
    CHECK((size_t)reason < COUNT_OF(reasons));
    return reasons[reason].topics;
}

const char *dead_reason_meaning(enum dead_reason reason)
{
    CHECK((size_t)reason < COUNT_OF(reasons));
    return reasons[reason].meaning;
}

/* ---- letters ---- */

void dead_letter_encode(const struct raw_record *record, enum dead_reason reason,
                        struct span detail, int tried, size_t max_bytes, struct arena *arena,
                        struct dead_letter *ret)
{
    struct raw_header *headers =
        arena_array(arena, record->n_headers + OWN_HEADERS, sizeof(*headers));
    size_t n = record->n_headers;
    if (n > 0)
        memcpy(headers, record->headers, n * sizeof(*headers));
    add(headers, &n, DEAD_LETTER_TOPIC, record->topic);
    add_number(headers, &n, DEAD_LETTER_PARTITION, record->partition, arena);
    add_number(headers, &n, DEAD_LETTER_OFFSET, record->offset, arena);
    add_number(headers, &n, DEAD_LETTER_TIMESTAMP, record->timestamp_ms, arena);
    add(headers, &n, DEAD_LETTER_REASON, span_of(dead_reason_word(reason)));
    add(headers, &n, DEAD_LETTER_DETAIL, detail);
    add_number(headers, &n, DEAD_LETTER_TRIED, tried, arena);
    *ret = (struct dead_letter){record->key, record->value, headers, n};
    if (record->omitted == NULL && (max_bytes == 0 || record->value.n <= max_bytes))
        return;
    const char *omitted = record->omitted;
    if (omitted == NULL)
        omitted = arena_printf(arena, "%zu %s", record->value.n, digest_bytes(record->value).text);
    add(headers, &n, DEAD_LETTER_OMITTED, span_of(omitted));
    ret->n_headers = n;
    ret->value = SPAN_NULL;
}

static bool number(struct span s, int64_t min, int64_t max, int64_t *ret)
{
    char text[24];
    if (s.p == NULL || s.n == 0 || s.n >= sizeof(text))
        return false;
    memcpy(text, s.p, s.n);
    text[s.n] = '\0';
    char *end;
    errno = 0;
    long long v = strtoll(text, &end, 10);
    if (errno != 0 || *end != '\0' || v < min || v > max)
        return false;
    *ret = v;
    return true;
}

static struct span last(const struct raw_header *headers, size_t n_headers, const char *name)
{
    for (size_t i = n_headers; i > 0; i--)
        if (span_eq_text(headers[i - 1].name, name))
            return headers[i - 1].value;
    return SPAN_NULL;
}

bool dead_letter_decode(const struct raw_header *headers, size_t n_headers,
                        struct dead_letter_facts *ret)
{
    struct dead_letter_facts found = {.topic = last(headers, n_headers, DEAD_LETTER_TOPIC),
                                      .reason = last(headers, n_headers, DEAD_LETTER_REASON),
                                      .detail = last(headers, n_headers, DEAD_LETTER_DETAIL)};
    int64_t partition, tried;
    if (found.topic.p == NULL || found.reason.p == NULL ||
        !number(last(headers, n_headers, DEAD_LETTER_PARTITION), -1, INT32_MAX, &partition) ||
        !number(last(headers, n_headers, DEAD_LETTER_OFFSET), -1, INT64_MAX, &found.offset) ||
        !number(last(headers, n_headers, DEAD_LETTER_TIMESTAMP), INT64_MIN, INT64_MAX,
                &found.timestamp_ms) ||
        !number(last(headers, n_headers, DEAD_LETTER_TRIED), 0, INT32_MAX, &tried))
        return false;
    found.partition = (int32_t)partition;
    found.tried = (int32_t)tried;
    found.omitted = last(headers, n_headers, DEAD_LETTER_OMITTED).p != NULL;
    *ret = found;
    return true;
}
