// outbox/letter_int.h: records that cannot be right, on their way to the dead letters. Private to
// outbox.
#ifndef HOLDFAST_OUTBOX_LETTER_INT_H
#define HOLDFAST_OUTBOX_LETTER_INT_H

#include "outbox/outbox_int.h"
#include "schemas/messages/dead_letter.h"

// Call it once the producer is open.
void letters_open(struct outbox *outbox);

// Takes the record. Its offset passes once Kafka has acknowledged the letter: a pod that ends
// before reads the record again. Thread: any.
void letter_send(struct outbox *outbox, struct broker_record *record, enum dead_reason reason,
                 struct span detail);

// Offers again, once a second, what Kafka did not take. Thread: any.
void letters_again(struct outbox *outbox);

// A consumer gets no more records while so many of its own are not done: pauses or resumes it.
// *paused is what it was told last.
void letters_hold(struct broker_consumer *consumer, bool other_reason, bool *paused);

#endif
