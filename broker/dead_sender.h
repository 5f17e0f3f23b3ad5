/* Publishes dead letters and retries each until Kafka acknowledges it. Back-pressure is up to the
 * caller. Thread: any; the callback runs on a thread that sends, retries or polls the producer. */
#ifndef HOLDFAST_BROKER_DEAD_SENDER_H
#define HOLDFAST_BROKER_DEAD_SENDER_H

#include "base/queue.h"
#include "broker/broker.h"
#include "schemas/messages/dead_letter.h"

enum dead_event {
    LETTER_STALLED,   /* Kafka is unavailable or rejects every form; reported at most once */
    LETTER_DELIVERED, /* final: the record's offset may be committed */
    LETTER_DROPPED,   /* final: the sender was closed first */
};

struct dead_sender {
    struct broker_producer *producer; /* borrowed, like the topic */
    const char *topic;
    size_t max_value_bytes; /* a larger value is replaced by a reference; 0: no limit */
    void (*notify)(struct dead_sender *sender, void *opaque, enum dead_event event);
    struct queue *failed; /* from queue_new(); dead_sender_close() frees it */
};

/* The bytes that `record` points to must stay valid until the final event for `opaque`. */
void dead_sender_send(struct dead_sender *sender, const struct raw_record *record,
                      enum dead_reason reason, struct span detail, void *opaque);
/* Sends the failed letters again. Call it about once a second. */
void dead_sender_retry(struct dead_sender *sender);
/* Close the producer first. Does nothing for a zeroed sender. */
void dead_sender_close(struct dead_sender *sender);

/* A view of `raw` for the message codecs. Only the header array is allocated in `arena`. */
struct raw_record record_raw(const struct broker_record *raw, struct span cluster,
                             struct arena *arena);

#endif
