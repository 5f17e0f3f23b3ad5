// outbox/reconcile/completion.c: what is said later about an operation, over Kafka (thread
// `completions`). The ledger decides what it is worth; what cannot be right is counted and
// dead-lettered.
#include "outbox/reconcile/completion_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/aside.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"
#include "base/startup.h"
#include "outbox/letter_int.h"
#include "schemas/messages/completion.h"
#include "schemas/protect/mask.h"

enum {
    COMPLETIONS_MAX = 256,
    POLL_MS = 200,
    CONSUMER_AGAIN_MS = 1000,
    CONNECT_MS = 500,
    LAST_LETTERS_MS = 2000,
};

struct completer {
    struct outbox *outbox;
    struct fence *lane;
    struct arena *arena;
    struct arena *call; // of one try
    enum outcome told;  // why it waits, as logged; OK: it does not
    struct broker_consumer *consumer;
    bool paused;
    int64_t again_us;
    struct aside aside; // struct later: what the schema does not let pass
};

struct ledger_fact completion_fact(const struct config *cfg, const struct completion *c,
                                   struct span by, struct arena *arena)
{
    struct span said = span_of(arena_printf(arena, "{\"completion\":%.*s}", SPAN_ARG(c->said)));
    return (struct ledger_fact){
        .operation_id = c->operation_id,
        .attempt = {.v = (int32_t)c->attempt, .is_null = c->attempt == 0},
        .owner = SPAN_NULL,
        .digest = c->request_digest,
        .verdict = c->verdict,
        .remote_id = c->remote_id,
        .result = {c->result},
        .evidence = {mask_evidence(cfg, NULL, said, arena)}, // whose tool it is, the ledger knows
        .by = by,
        .kept = {mask_result(cfg, NULL, c->result, arena)},
    };
}

void completion_count(const char *source, const char *outcome)
{
    metric_add(METRIC_COMPLETIONS, LABELS(source, outcome), 1);
    if (strcmp(outcome, "invalid") == 0 || strcmp(outcome, "missing") == 0 ||
        strcmp(outcome, "digest_mismatch") == 0) {
        problem_note("completions.refused", LOG_TEXT("reason", outcome));
    }
}

// ---- Kafka ----

struct given {
    struct broker_record *record; // NULL: done, a dead letter, or set aside
    struct completion completion;
    bool was_aside;
};

// What was said of one operation and cannot be written yet, in its order.
struct later {
    char *operation;
    struct broker_record **records;
    size_t n;
};

static bool cannot_be_right(enum outcome outcome, enum dead_reason *ret)
{
    *ret = outcome == OUTCOME_MISSING ? DEAD_MISSING : DEAD_DIGEST_MISMATCH;
    return outcome == OUTCOME_MISSING || outcome == OUTCOME_DIGEST_MISMATCH;
}

static void finish(struct given *g)
{
    broker_done(g->record);
    broker_record_free(g->record);
    g->record = NULL;
}

static void refuse(struct completer *c, struct given *g, enum dead_reason reason,
                   struct span detail)
{
    completion_count("kafka", dead_reason_word(reason));
    letter_send(c->outbox, g->record, reason, detail);
    g->record = NULL;
}

static bool is_named(struct given *const *chosen, size_t n, struct span operation)
{
    for (size_t i = 0; i < n; i++) {
        if (span_eq(chosen[i]->completion.operation_id, operation)) {
            return true;
        }
    }
    return false;
}

static struct later *later_of(const struct completer *c, struct span operation)
{
    for (size_t i = 0; i < c->aside.n; i++) {
        struct later *l = c->aside.things[i];
        if (span_eq_text(operation, l->operation)) {
            return l;
        }
    }
    return NULL;
}

static void later_add(struct later *l, struct given *g)
{
    l->records = memory_resize(l->records, l->n + 1, sizeof(struct broker_record *));
    l->records[l->n++] = g->record;
    g->record = NULL;
}

static void later_free(struct later *l)
{
    free(l->operation);
    free(l->records);
    free(l);
}

static void set_aside(struct completer *c, struct given *g, enum outcome outcome)
{
    struct span operation = g->completion.operation_id;
    if (!g->was_aside && c->aside.n < ASIDE_NAMED) {
        log_event(LOG_WARN, "completions.set_aside", LOG_SPAN("operation_id", operation),
                  LOG_OUTCOME(outcome), LOG_TEXT("detail", fence_error(c->lane)));
    }
    struct later *l = memory_new(1, sizeof *l);
    l->operation = memory_copy_bytes(operation.p, operation.n);
    later_add(l, g);
    aside_add(&c->aside, l);
}

// One call: of every operation what was said first. False: not answered.
static bool offer(struct completer *c, struct given **chosen, size_t n)
{
    arena_reset(c->call);
    struct ledger_fact *facts = arena_array(c->call, n, sizeof *facts);
    for (size_t i = 0; i < n; i++) {
        const struct broker_record *r = chosen[i]->record;
        const char *by = arena_printf(c->call, "kafka:%s/%d/%lld", r->topic, (int)r->partition,
                                      (long long)r->offset);
        facts[i] = completion_fact(c->outbox->config, &chosen[i]->completion, span_of(by), c->call);
    }
    struct ledger_recorded *rows = NULL;
    size_t rows_n = 0;
    enum outcome outcome = ledger_converge(c->lane, facts, n, c->call, &rows, &rows_n);
    bool refused = outcome == OUTCOME_ITEM_ERROR || outcome == OUTCOME_DB_BUG;
    if (refused || fence_may_be_one(c->lane, outcome)) {
        if (n == 1 && !refused) {
            set_aside(c, chosen[0], outcome);
            return true;
        }
        if (n == 1) {
            refuse(c, chosen[0], DEAD_NOT_STORABLE, span_of(fence_error(c->lane)));
            return true;
        }
        bool answered = true;
        for (struct fence_part part = {0}; answered && fence_split(outcome, n, &part);) {
            answered = offer(c, chosen + part.at, part.n);
        }
        return answered;
    }
    if (outcome != OUTCOME_OK) {
        if (c->told != outcome) {
            log_event(LOG_WARN, "completions.wait", LOG_OUTCOME(outcome),
                      LOG_TEXT("detail", fence_error(c->lane)));
        }
        c->told = outcome;
        return false;
    }
    c->told = OUTCOME_OK;
    for (size_t i = 0; i < rows_n; i++) {
        size_t at = (size_t)rows[i].item - 1;
        if (rows[i].item < 1 || at >= n) {
            continue;
        }
        if (chosen[at]->was_aside) {
            aside_worked(&c->aside);
        }
        converged_note("completion", &facts[at], &rows[i]);
        enum dead_reason reason;
        if (cannot_be_right(rows[i].outcome, &reason)) {
            refuse(c, chosen[at], reason, span_of(dead_reason_meaning(reason)));
        } else {
            completion_count("kafka", outcome_word(rows[i].outcome));
            finish(chosen[at]);
        }
    }
    converged_wake(c->outbox, rows, rows_n, c->call);
    relay_notify(c->outbox->relay);
    return true;
}

// What is left undone when the pod stops comes again.
static void settle(struct completer *c, struct given *given, size_t n)
{
    size_t left = n;
    while (left > 0 && !atomic_load(&c->outbox->stop_claiming)) {
        struct given *chosen[COMPLETIONS_MAX];
        size_t chosen_n = 0;
        left = 0;
        for (size_t i = 0; i < n; i++) {
            if (given[i].record == NULL) {
                continue;
            }
            struct span operation = given[i].completion.operation_id;
            struct later *later = later_of(c, operation);
            if (later != NULL) {
                later_add(later, &given[i]);
                continue;
            }
            left++;
            if (chosen_n < COMPLETIONS_MAX && !is_named(chosen, chosen_n, operation)) {
                chosen[chosen_n++] = &given[i];
            }
        }
        if (chosen_n > 0 && !offer(c, chosen, chosen_n)) {
            (void)!fence_again(c->lane, CONNECT_MS * CLOCK_MS);
        }
    }
    for (size_t i = 0; i < n; i++) {
        broker_record_free(given[i].record);
    }
}

static bool open_consumer(struct completer *c)
{
    struct outbox *outbox = c->outbox;
    char topic[OUTBOX_TOPIC_SIZE];
    (void)snprintf(topic, sizeof topic, "%scompletions", outbox->config->topics.prefix);
    const char *topics[] = {topic};
    const struct broker_consumer_options options = {
        .group = arena_printf(c->arena, "%s-completions", outbox->config->dispatch.group),
        .topics = topics,
        .topic_count = 1,
        .monitored = true,
    };
    struct broker_error error;
    if (broker_consumer_open(outbox->broker, &options, &c->consumer, &error) == BROKER_OK) {
        return true;
    }
    c->consumer = NULL;
    c->again_us = clock_deadline_us(CONSUMER_AGAIN_MS * CLOCK_MS);
    log_event(LOG_WARN, "completions.consumer_failed", LOG_TEXT("detail", error.text));
    return false;
}

// What is to be tried again, with room for as many as are polled at once.
static struct broker_record **take_aside(struct completer *c, size_t *ret_n)
{
    void *due[COMPLETIONS_MAX];
    size_t due_n = aside_due(&c->aside, due, COUNT_OF(due)), n = 0;
    for (size_t i = 0; i < due_n; i++) {
        n += ((struct later *)due[i])->n;
    }
    struct broker_record **records =
        arena_array(c->arena, n + COMPLETIONS_MAX, sizeof(struct broker_record *));
    *ret_n = 0;
    for (size_t i = 0; i < due_n; i++) {
        struct later *l = due[i];
        for (size_t r = 0; r < l->n; r++) {
            records[(*ret_n)++] = l->records[r];
        }
        later_free(l);
    }
    return records;
}

static void read_some(struct completer *c)
{
    size_t again_n;
    struct broker_record **records = take_aside(c, &again_n);
    size_t n = again_n; // by themselves: they may fail again
    if (n == 0) {
        n = broker_poll_many(c->consumer, records, COMPLETIONS_MAX, POLL_MS);
    }
    if (n == 0) {
        return;
    }
    struct given *given = arena_array(c->arena, n, sizeof *given);
    size_t given_n = 0;
    for (size_t i = 0; i < n; i++) {
        struct given *g = &given[given_n];
        struct span why = SPAN_NULL;
        *g = (struct given){.record = records[i], .was_aside = i < again_n};
        if (completion_decode(records[i]->value, c->arena, &g->completion, &why)) {
            given_n++;
        } else {
            refuse(c, g, DEAD_INVALID, why);
        }
    }
    settle(c, given, given_n);
}

void *completions_thread(void *argument)
{
    startup_wait();
    struct completer c = {.outbox = argument, .arena = arena_new(), .call = arena_new()};
    CHECK(fence_open(c.outbox->config, "completions", 0, &c.lane) == OUTCOME_OK);
    while (!atomic_load(&c.outbox->stop_claiming)) {
        arena_reset(c.arena);
        if (c.consumer != NULL && broker_consumer_failed(c.consumer)) {
            broker_consumer_close(c.consumer);
            c.consumer = NULL;
            c.paused = false;
        }
        broker_producer_poll(c.outbox->producer, 0); // a pod without tools has no other poller
        letters_again(c.outbox);
        if (c.consumer == NULL && (clock_mono_us() < c.again_us || !open_consumer(&c))) {
            broker_producer_poll(c.outbox->producer, POLL_MS);
            continue;
        }
        letters_hold(c.consumer, false, &c.paused);
        read_some(&c);
    }
    aside_worked(&c.aside); // they come again, to another pod
    for (size_t n = 1; n > 0;) {
        struct broker_record **left = take_aside(&c, &n);
        for (size_t i = 0; i < n; i++) {
            broker_record_free(left[i]);
        }
    }
    aside_free(&c.aside);
    (void)!broker_flush(c.outbox->producer, LAST_LETTERS_MS);
    broker_consumer_close(c.consumer);
    fence_close(c.lane);
    arena_free(c.arena);
    arena_free(c.call);
    return NULL;
}
