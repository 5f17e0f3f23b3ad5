#ifndef HOLDFAST_TESTS_FUZZ_TARGETS_H
#define HOLDFAST_TESTS_FUZZ_TARGETS_H

/*
 * What must hold for any bytes. libFuzzer drives one target (fuzz.c, scripts/fuzz);
 * tests/unit/schemas_fuzz_test.c replays the corpus and a fixed number of mutations of it with any
 * compiler. A broken rule ends the process (CHECK).
 */

#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "schemas/codec/canon.h"
#include "schemas/codec/json_stream.h"
#include "schemas/codec/msgpack.h"
#include "schemas/codec/timestamp.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/message.h"
#include "schemas/messages/result.h"
#include "schemas/messages/source.h"
#include "schemas/protect/seal.h"

typedef void fuzz_target(struct span bytes, struct arena *arena);

static inline void fuzz_error_is_whole(const struct json_error *error)
{
    CHECK(error->reason != NULL && error->detail.p != NULL && error->detail.n > 0);
    CHECK(error->detail.p[error->detail.n] == '\0' && error->place.p[error->place.n] == '\0');
}

/* What was accepted has one canonical form, which is accepted, means the same, and survives
 * MessagePack. */
static inline void fuzz_value(const struct json_value *v, struct arena *arena)
{
    struct json_error error;
    const struct json_value *again;
    struct span canonical = canon_write(v, arena);
    CHECK(json_parse(canonical, NULL, arena, &again, &error));
    CHECK(span_eq(canon_write(again, arena), canonical));
    CHECK(json_parse(json_write(v, arena), NULL, arena, &again, &error));
    CHECK(span_eq(canon_write(again, arena), canonical));
    /* MessagePack has no long decimals, so only a second pass through it must change nothing. */
    const struct json_limits any = {.any_number = true};
    struct span packed = msgpack_write(v, arena);
    CHECK(msgpack_parse(packed, &any, arena, &again, &error));
    CHECK(span_eq(msgpack_write(again, arena), packed));
    struct span by_value = canon_by_value(canonical, arena);
    CHECK(json_parse(by_value, &any, arena, &again, &error));
    CHECK(span_eq(canon_by_value(canon_write(again, arena), arena), by_value));
    (void)canon_rounded(canonical, arena);
    struct json_builder *b = json_builder_new(arena);
    CHECK(span_eq(canon_write(json_seal(b, json_new_copy(b, v)), arena), canonical));
}

static inline void fuzz_json(struct span bytes, struct arena *arena)
{
    const struct json_value *v;
    struct json_error error;
    if (json_parse(bytes, NULL, arena, &v, &error))
        fuzz_value(v, arena);
    else
        fuzz_error_is_whole(&error);
}

static inline void fuzz_msgpack(struct span bytes, struct arena *arena)
{
    const struct json_value *v;
    struct json_error error;
    if (msgpack_parse(bytes, NULL, arena, &v, &error))
        fuzz_value(v, arena);
    else
        fuzz_error_is_whole(&error);
}

/* The same bytes as the key and value of a source's event. */
static inline void fuzz_source(struct span bytes, struct arena *arena)
{
    static const struct config_topic_source sources[] = {
        {.name = "a", .topic = "t", .handler = "h", .tenant = "x", .task_id = "key",
         .task_id_prefix = "", .dedup_key = "header:ce_id", .filter = "header:ce_type",
         .filter_value = "t", .signal = "", .connect_types = CONNECT_ALL, .max_attempts = 3,
         .tenant_from = "", .labels_from = "", .priority_from = "", .concurrency_key_from = "",
         .not_before_from = "", .tool = ""},
        {.name = "b", .topic = "t", .handler = "h", .tenant = "x", .task_id = "/task_id",
         .task_id_prefix = "b-", .dedup_key = "key:/handler", .filter = "", .filter_value = "",
         .signal = "", .max_attempts = 3, .tenant_from = "/handler", .allowed_tenants = "",
         .labels_from = "a=/labels, b=key:/task_id", .priority_from = "/priority",
         .concurrency_key_from = "/task_id", .not_before_from = "/not_before", .tool = ""},
        {.name = "c", .topic = "t", .handler = "holdfast.call", .tool = "pay", .tenant = "x",
         .fan_out = true, .task_id = "key", .task_id_prefix = "c-", .dedup_key = "", .filter = "",
         .filter_value = "", .signal = "", .max_attempts = 3, .tenant_from = "", .labels_from = "",
         .priority_from = "", .concurrency_key_from = "", .not_before_from = ""}};
    const struct config cfg = {.sources = sources, .n_sources = COUNT_OF(sources)};
    struct raw_record record = {.topic = SPAN_LIT("t"), .key = bytes, .value = bytes};
    struct source_requests requests = {0};
    source_decode(&cfg, &record, arena, &requests);
    for (const struct source_request *r = requests.first; r != NULL; r = r->next)
        CHECK(!r->accepted || (external_id_valid(r->message.task_id, MESSAGE_MAX_TASK) &&
                               digest_is(r->message.digest)));
}

/* The same bytes as a file for submit: a JSON object is exactly one record. */
static inline void fuzz_stream(struct span bytes, struct arena *arena)
{
    if (bytes.n == 0)
        return;
    struct json_stream s CLEANUP(json_stream_free) = {
        .file.bytes = fmemopen((void *)(uintptr_t)bytes.p, bytes.n, "r"), .max_bytes = bytes.n};
    const struct json_value *v;
    struct json_error error;
    size_t n = 0;
    while (json_stream_next(&s))
        n++;
    if (json_parse(bytes, NULL, arena, &v, &error) && json_is(v, JSON_OBJECT))
        CHECK(n == 1 && s.error == NULL);
    fclose(s.file.bytes);
}

/* The first byte chooses the content-type, the rest is the record. */
static inline void fuzz_message(struct span bytes, struct arena *arena)
{
    static const struct raw_header headers[] = {
        {{"content-type", 12}, {"application/json", 16}},
        {{"content-type", 12}, {"application/msgpack", 19}}};
    struct message m, again;
    struct reject reject;
    if (bytes.n == 0)
        return;
    struct raw_record record = {
        .cluster = SPAN_LIT("c"), .topic = SPAN_LIT("t"), .value = {bytes.p + 1, bytes.n - 1}};
    unsigned char how = (unsigned char)bytes.p[0] % 3;
    record.headers = &headers[how == 2];
    record.n_headers = how > 0;
    fuzz_source(record.value, arena);
    fuzz_stream(record.value, arena);
    if (!message_decode(&record, NULL, arena, &m, &reject)) {
        CHECK(reject.detail.n > 0 && reject.detail.p[reject.detail.n] == '\0' &&
              reject.place.p != NULL);
        CHECK(!reject.has_task ||
              (external_id_valid(m.task_id, MESSAGE_MAX_TASK) && digest_is(m.digest) &&
               m.request_key.n > 0 && m.tenant_id.n > 0));
        (void)reject_json(&reject, arena);
        return;
    }
    record.value = message_record(&m, arena);
    record.n_headers = 0;
    CHECK(message_decode(&record, NULL, arena, &again, &reject));
    CHECK(span_eq(m.digest, again.digest) && span_eq(record.value, message_record(&again, arena)) &&
          span_eq(m.request_key, again.request_key));
}

/* The first byte chooses the decoder. */
static inline void fuzz_small(struct span bytes, struct arena *arena)
{
    struct json_error error;
    struct intent intent;
    struct wakeup wakeup;
    struct relay_identity identity;
    struct result_event event;
    int64_t us;
    char time[RFC3339_SIZE];
    if (bytes.n == 0)
        return;
    struct span rest = {bytes.p + 1, bytes.n - 1};
    switch ((unsigned char)bytes.p[0] % 5) {
    case 0:
        if (intent_decode(rest, arena, &intent, &error))
            CHECK(intent_decode(intent_encode(&intent, arena), arena, &intent, &error));
        break;
    case 1:
        if (wakeup_decode(rest, arena, &wakeup, &error))
            CHECK(wakeup_decode(wakeup_encode(&wakeup, arena), arena, &wakeup, &error));
        break;
    case 2:
        if (relay_identity_decode(rest, arena, &identity, &error))
            CHECK(relay_identity_decode(relay_identity_encode(&identity, arena), arena, &identity,
                                        &error));
        break;
    case 3:
        (void)!result_decode(rest, arena, &event, &error);
        break;
    default:
        if (timestamp_parse(rest, &us) == NULL) {
            int64_t back;
            rfc3339_format(us, time);
            CHECK(rfc3339_parse(span_of(time), &back) && back == us);
        }
    }
}

/* What is stored may have been changed by anybody: opened is only what was sealed, and a document
 * that was opened and sealed again opens to the same. */
static inline void fuzz_seal(struct span bytes, struct arena *arena)
{
    struct config_key key = {.name = "k1", .bytes = {7, 7, 7, 7}};
    struct config cfg = {.keys = &key, .n_keys = 1, .encryption = {.write_key = "k1"}};
    struct seal *seal CLEANUP(seal_drop) = seal_new(&cfg);
    const struct seal_scope scope = {.tenant = {"t", 1}, .run = {"r", 1}, .operation = {"o", 1}};
    struct span plain, why = SPAN_NULL, again, sealed;
    struct span place = SPAN_LIT("run/r/checkpoint");
    if (seal_open(seal, bytes, place, arena, &plain, &why) != SEAL_OPENED)
        CHECK(why.n > 0 && why.p[why.n] == '\0');
    sealed = seal_value(seal, bytes, place, arena);
    CHECK(seal_open(seal, sealed, place, arena, &plain, &why) == SEAL_OPENED);
    CHECK(span_is_null(bytes) || span_eq(plain, bytes));
    if (seal_document(seal, SEAL_ACT_OPEN, bytes, &scope, arena, &plain, &why) != SEAL_OPENED)
        CHECK(seal_document(seal, SEAL_ACT_SHOW, bytes, &scope, arena, &plain, &why) ==
              SEAL_OPENED);
    CHECK(seal_document(seal, SEAL_ACT_RESEAL, plain, &scope, arena, &sealed, &why) !=
              SEAL_OPENED ||
          seal_document(seal, SEAL_ACT_OPEN, sealed, &scope, arena, &again, &why) == SEAL_OPENED);
}

/* Eight bytes are a double: what is printed reads back as the same one, in at most 17 digits. */
static inline void fuzz_number(struct span bytes, struct arena *arena)
{
    (void)arena;
    double v, back;
    char text[CANON_NUMBER_SIZE];
    if (bytes.n < sizeof(v))
        return;
    memcpy(&v, bytes.p, sizeof(v));
    if (!isfinite(v))
        return;
    size_t n = canon_number(v, text), digits = 0;
    CHECK(n == strlen(text));
    back = strtod(text, NULL);
    CHECK(back == v);
    for (const char *c = text; *c != '\0' && *c != 'e'; c++)
        digits += *c >= '1' && *c <= '9';
    CHECK(digits <= 17);
}

static const struct {
    const char *name;
    fuzz_target *run;
} fuzz_targets[] = {
    {"json", fuzz_json},   {"msgpack", fuzz_msgpack}, {"message", fuzz_message},
    {"small", fuzz_small}, {"number", fuzz_number},   {"seal", fuzz_seal},
};

#endif
