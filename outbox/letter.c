// outbox/letter.c: dead letters, each offered until Kafka has acknowledged it; only then is its
// record done.
#include "outbox/letter_int.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/log.h"

enum {
    OUTSTANDING_MAX = 1000,
    LETTER_BYTES_MAX = 900000,
};

static void on_event(UNUSED struct dead_sender *sender, void *record, enum dead_event event)
{
    if (event == LETTER_DELIVERED) {
        broker_done(record);
    }
    if (event != LETTER_STALLED) {
        broker_record_free(record);
    }
}

void letters_open(struct outbox *outbox)
{
    outbox->letters = (struct dead_sender){outbox->producer, outbox->dead_letters_topic,
                                           LETTER_BYTES_MAX, on_event, queue_new(1)};
}

void letter_send(struct outbox *outbox, struct broker_record *record, enum dead_reason reason,
                 struct span detail)
{
    log_event(LOG_WARN, "dispatch.dead_lettered", LOG_TEXT("topic", record->topic),
              LOG_TEXT("reason", dead_reason_word(reason)), LOG_INT("partition", record->partition),
              LOG_INT("offset", record->offset));
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct raw_record raw = record_raw(record, SPAN_NULL, arena);
    dead_sender_send(&outbox->letters, &raw, reason, detail, record);
}

void letters_again(struct outbox *outbox)
{
    int64_t now_us = clock_mono_us();
    if (now_us < atomic_load(&outbox->letters_us)) {
        return;
    }
    atomic_store(&outbox->letters_us, now_us + CLOCK_SECOND);
    dead_sender_retry(&outbox->letters);
}

void letters_hold(struct broker_consumer *consumer, bool other_reason, bool *paused)
{
    bool hold = other_reason || broker_outstanding(consumer) >= OUTSTANDING_MAX;
    if (hold && !*paused) {
        broker_pause_all(consumer);
    } else if (!hold && *paused) {
        broker_resume_all(consumer);
    }
    *paused = hold;
}
