// outbox/dispatch/claim_hint.c: intents read from Kafka. A hint names an operation; the ledger
// decides. A hint is done when it was tried: what it points to is in PostgreSQL, and the look
// behind it finds it. One that cannot be right is done when its dead letter is there.
#include "outbox/dispatch/claim_int.h"
#include "outbox/letter_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "schemas/messages/dead_letter.h"
#include "schemas/messages/intent.h"

enum {
    HINTS_MAX = 256,
    CONSUMER_AGAIN_MS = 1000,
};

struct hint {
    struct broker_record **record; // of the round; NULL in it: a dead letter
    struct intent intent;
    struct tool *tool;
};

static void set_wake_target(struct outbox *outbox, struct broker_consumer *consumer)
{
    LOCK_SCOPE(&outbox->wake_lock);
    outbox->intents = consumer;
}

static void open_consumer(struct claimer *c)
{
    struct outbox *outbox = c->outbox;
    const char *topics[] = {outbox->intents_topic};
    const struct broker_consumer_options options = {
        .group = outbox->config->dispatch.group,
        .topics = topics,
        .topic_count = 1,
        .long_poll = true,
    };
    struct broker_error error;
    if (broker_consumer_open(outbox->broker, &options, &c->consumer, &error) != BROKER_OK) {
        c->consumer = NULL;
        c->consumer_again_us = clock_deadline_us(CONSUMER_AGAIN_MS * CLOCK_MS);
        log_event(LOG_WARN, "dispatch.consumer_failed", LOG_TEXT("detail", error.text));
    }
    set_wake_target(outbox, c->consumer);
}

static void dead_letter(struct claimer *c, struct broker_record **record, enum dead_reason reason,
                        struct span detail)
{
    if (*record != NULL) {
        letter_send(c->outbox, *record, reason, detail);
        *record = NULL;
    }
}

static bool is_claimed(const struct broker_record *record)
{
    for (size_t i = 0; i < record->header_count; i++) {
        if (span_eq_text(record->headers[i].name, INTENT_CLAIMED_HEADER)) {
            return true;
        }
    }
    return false;
}

// Reads what a record says; false: it is done with here.
static bool read_hint(struct claimer *c, struct broker_record **record, struct hint *ret)
{
    struct json_error error;
    ret->record = record;
    if (!intent_decode((*record)->value, c->arena, &ret->intent, &error)) {
        enum reject_reason reason;
        CHECK(reject_from_word(error.reason, &reason)); // json_error has no other words
        dead_letter(c, record, dead_reason_of(reason), error.detail);
        return false;
    }
    if (ret->intent.kind != INTENT_REGISTERED || is_claimed(*record)) {
        return false;
    }
    struct tool *tool = tools_find(c->outbox, ret->intent.tool_name);
    if (tool == NULL) {
        return false;
    }
    ret->tool = tool;
    // What is to be sent again goes first.
    bool room = !tool->more[LEDGER_AGAIN] && !claim_is_extended(c->outbox, tool) &&
                claim_reserve(c->outbox, &tool, 1, 1) == 1;
    tool->more[LEDGER_FIRST] = tool->more[LEDGER_FIRST] || !room;
    return room;
}

// ---- what they name ----

// Does the ledger hold what the hint says? What it holds decides in any case.
static void compare(struct claimer *c, const struct hint *hint, const struct ledger_claimed *row)
{
    if (row->outcome == OUTCOME_MISSING) {
        dead_letter(c, hint->record, DEAD_MISSING,
                    SPAN_LIT("the intent's operation is not in the ledger"));
    } else if (span_is_null(row->request_digest)) {
        return; // nothing is known to compare with
    } else if (!span_eq(row->request_digest, hint->intent.request_digest)) {
        dead_letter(c, hint->record, DEAD_DIGEST_MISMATCH,
                    SPAN_LIT("the intent's request differs from the one in the ledger"));
    } else if (!span_eq(row->tool_name, hint->intent.tool_name) ||
               !uuid_eq(row->run_id, hint->intent.run_id)) {
        dead_letter(c, hint->record, DEAD_INTENT_CONFLICT,
                    SPAN_LIT("the intent's run or tool differs from the one in the ledger"));
    }
}

static bool is_among(const struct span *ids, size_t n, struct span id)
{
    for (size_t i = 0; i < n; i++) {
        if (span_eq(ids[i], id)) {
            return true;
        }
    }
    return false;
}

static void look_with_each_build(struct outbox *outbox, const struct tool *named)
{
    for (struct tool *tool = outbox->tools; tool != NULL; tool = tool->next) {
        if (tool->first == named->first && tool_is_served(tool)) {
            tool->more[LEDGER_FIRST] = true;
        }
    }
}

static void answer_hints(struct claimer *c, const struct hint *hints, size_t n,
                         const struct ledger_claimed *rows, size_t rows_n)
{
    // Not by item: a call that was repeated answers what the first one had claimed.
    for (size_t i = 0; i < rows_n; i++) {
        for (size_t h = 0; h < n; h++) {
            if (span_eq(hints[h].intent.operation_id, rows[i].operation_id)) {
                compare(c, &hints[h], &rows[i]);
                // It may be queued behind a higher priority, or for another build: claim in order
                // instead.
                if (rows[i].outcome == OUTCOME_NOT_READY) {
                    look_with_each_build(c->outbox, hints[h].tool);
                }
            }
        }
    }
}

// The hints all have tools of one build.
static void claim_for_build(struct claimer *c, const struct hint *hints, size_t n)
{
    struct span *ids = arena_array(c->arena, n, sizeof *ids);
    size_t ids_n = 0;
    for (size_t i = 0; i < n; i++) {
        if (!is_among(ids, ids_n, hints[i].intent.operation_id)) {
            ids[ids_n++] = hints[i].intent.operation_id;
        }
    }
    struct ledger_claim claim = {
        .limit = (int32_t)ids_n,
        .ttl_ms = c->outbox->config->dispatch.claim_ttl_ms,
        .tools = tools_names(c->outbox, c->arena),
        .operation_ids = {.v = ids, .n = ids_n},
    };
    struct ledger_claimed *rows = NULL;
    size_t rows_n = 0;
    if (claim_ask(c, hints[0].tool->build, LEDGER_FIRST, &claim, &rows, &rows_n)) {
        answer_hints(c, hints, n, rows, rows_n);
    } else {
        c->sweep_us = 0; // they are in the ledger: look as soon as it answers
    }
}

static void claim_named(struct claimer *c, struct hint *hints, size_t n)
{
    for (size_t same; n > 0; hints += same, n -= same) {
        const struct worker_build *build = hints[0].tool->build;
        same = 0;
        for (size_t i = 0; i < n; i++) {
            if (hints[i].tool->build == build) {
                struct hint hint = hints[i];
                hints[i] = hints[same];
                hints[same++] = hint;
            }
        }
        claim_for_build(c, hints, same);
    }
}

static size_t hints_wanted(const struct claimer *c)
{
    int64_t room = claim_room(c->outbox);
    int64_t batch = c->outbox->config->dispatch.batch;
    int64_t n = room < batch ? room : batch;
    if (n > HINTS_MAX) {
        n = HINTS_MAX;
    }
    return n > 0 ? (size_t)n : 1;
}

static void wait_for_consumer(struct claimer *c, int timeout_ms)
{
    if (clock_mono_us() >= c->consumer_again_us) {
        open_consumer(c);
    } else {
        broker_producer_poll(c->outbox->producer, timeout_ms);
    }
}

void claim_hints(struct claimer *c, int timeout_ms)
{
    if (c->consumer != NULL && broker_consumer_failed(c->consumer)) {
        claim_hints_end(c);
        c->paused = false;
    }
    if (c->consumer == NULL) {
        wait_for_consumer(c, timeout_ms);
        return;
    }
    // Without room nothing is fetched; polling goes on, so that the group keeps this member.
    letters_hold(c->consumer, claim_room(c->outbox) == 0, &c->paused);
    struct broker_record *records[HINTS_MAX];
    size_t n = broker_poll_many(c->consumer, records, hints_wanted(c), timeout_ms);
    if (n == 0) {
        return;
    }
    metric_add(METRIC_RECORDS, LABELS(c->outbox->intents_topic), n);
    struct hint *hints = arena_array(c->arena, n, sizeof *hints);
    size_t hints_n = 0;
    for (size_t i = 0; i < n; i++) {
        hints_n += read_hint(c, &records[i], &hints[hints_n]) ? 1 : 0;
    }
    claim_named(c, hints, hints_n);
    for (size_t i = 0; i < hints_n; i++) {
        claim_unreserve(c->outbox, &hints[i].tool, 1, 1);
    }
    for (size_t i = 0; i < n; i++) {
        if (records[i] != NULL) {
            broker_done(records[i]);
            broker_record_free(records[i]);
        }
    }
}

void claim_hints_end(struct claimer *c)
{
    set_wake_target(c->outbox, NULL);
    broker_consumer_close(c->consumer);
    c->consumer = NULL;
}
