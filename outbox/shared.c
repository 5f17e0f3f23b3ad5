// Functions that all outbox threads use. They are not in outbox.c, which depends on those threads.
#include "outbox/outbox_int.h"

#include "base/log.h"
#include "base/metric.h"
#include "base/uuid.h"
#include "schemas/messages/intent.h"

void outbox_thread(pthread_t *ret_thread, const char *name, void *(*fn)(void *), void *argument)
{
    CHECK(thread_start(ret_thread, name, fn, argument));
}

void outbox_on_run_due(struct outbox *outbox, outbox_run_due *run_due,
                       outbox_run_updated *run_updated, void *opaque)
{
    LOCK_SCOPE(&outbox->wake_lock);
    outbox->run_due = run_due;
    outbox->run_updated = run_updated;
    outbox->run_due_opaque = opaque;
}

void outbox_send_update(struct outbox *outbox, const struct fence_update *update)
{
    LOCK_SCOPE(&outbox->wake_lock);
    if (outbox->run_updated != NULL) {
        outbox->run_updated(outbox->run_due_opaque, update);
    }
}

static bool wake_locally(struct outbox *outbox, struct uuid run_id, int64_t epoch)
{
    LOCK_SCOPE(&outbox->wake_lock);
    if (outbox->run_due == NULL) {
        return false;
    }
    outbox->run_due(outbox->run_due_opaque, run_id, epoch);
    return true;
}

void outbox_send_wakeup(struct outbox *outbox, struct uuid run_id, int64_t epoch,
                        struct arena *arena)
{
    if (wake_locally(outbox, run_id, epoch)) {
        return;
    }
    const struct wakeup wakeup = {.run_id = run_id, .epoch = epoch};
    char key[UUID_TEXT_SIZE];
    const struct broker_message message = {
        .topic = outbox->wakeups_topic,
        .partition = BROKER_BY_KEY,
        .key = span_of(uuid_format(run_id, key)),
        .value = wakeup_encode(&wakeup, arena),
    };
    bool sent = broker_produce(outbox->producer, &message, NULL, NULL, NULL) == BROKER_OK;
    metric_add(METRIC_HINTS, LABELS(outbox->wakeups_topic, sent ? "sent" : "dropped"), 1);
}

void outbox_note_gate(struct outbox *outbox, bool closed)
{
    if (closed != atomic_exchange(&outbox->gate_closed, closed)) {
        log_event(LOG_WARN, closed ? "dispatch.gate_closed" : "dispatch.gate_open");
    }
}

void outbox_notify_intents(struct outbox *outbox)
{
    if (atomic_exchange(&outbox->look_for_intents, true)) {
        return;
    }
    LOCK_SCOPE(&outbox->wake_lock);
    if (outbox->intents != NULL) {
        broker_consumer_wake(outbox->intents);
    }
}
