/* A message that a step publishes to one of the user's topics. It is stored as an outbox event
 * whose type is PUBLICATION_TYPE and the topic. Threads: any, one arena each. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_PUBLICATION_H
#define HOLDFAST_SCHEMAS_MESSAGES_PUBLICATION_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "schemas/codec/json.h"
#include "schemas/messages/message.h"

#define PUBLICATION_TYPE "publish/"
#define PUBLICATION_ID_HEADER "holdfast-message-id"

enum {
    PUBLICATION_MAX_BYTES = 450000, /* of key, value and headers together */
    PUBLICATION_MAX_HEADERS = 50,
};

/* A null span is Kafka's null. */
struct publication {
    struct span topic, key, value;
    struct raw_header *headers; /* publication_decode() leaves room for three more */
    size_t n_headers;
};

/* Reads an item of a decision's "publish". On failure *ret_why is a sentence. The results are in
 * the arena or borrowed from `item`. */
MUST_CHECK bool publication_read(const struct json_value *item, struct arena *arena,
                                 struct publication *ret, struct span *ret_why);

/* The event body: everything but the topic, in base64, because jsonb would alter JSON text. */
struct span publication_encode(const struct publication *p, struct arena *arena);
/* Fills in everything but the topic. False if `body` is not such an event body. */
MUST_CHECK bool publication_decode(struct span body, struct arena *arena, struct publication *ret);

#endif
