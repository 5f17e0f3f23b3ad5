/* record: one record of the task topic on its way from ingest to its durable end. */
#ifndef HOLDFAST_POOL_INGEST_RECORD_INT_H
#define HOLDFAST_POOL_INGEST_RECORD_INT_H

#include "schemas/codec/json.h"

#include <stdatomic.h>

#include "base/aside.h"
#include "broker/dead_sender.h"
#include "fence/fence.h"
#include "schemas/messages/dead_letter.h"
#include "schemas/messages/message.h"

struct task_record {
    struct broker_record
        *raw; /* owned; NULL: a control out of the database, there is no offset to store */
    struct record_share *share; /* owns `raw` instead, if several sources act on it */
    struct raw_header source;   /* names the source in a dead letter; without one, null spans */
    _Atomic size_t *counted; /* where its size is part of; NULL: not yet */
    size_t size;
    struct raw_record origin; /* of `raw`, or of the control: its place, and what a dead letter is
                                 made of */
    struct arena *arena;      /* of message and rejection */
    struct message message;
    int64_t polled_us;  /* monotonic */
    struct uuid run_id; /* of the run it may make; the same when the statement is repeated */
    struct span reject; /* {"reason","place","detail"}: to be recorded as invalid; NULL: valid */
    struct span reply;  /* see reply_describe(); NULL without results.include */
    enum dead_reason dead_reason; /* of `reject`, or of the letter */
    struct span dead_detail;
    uint64_t generation;        /* see replay_int.h */
    bool moved;                 /* it was stored from an earlier Kafka cluster */
    bool keeps_order;           /* see note_order() */
    bool was_aside;             /* see struct submit */
    struct fence_letter letter; /* of a control out of the database: what acknowledges it there */
    struct letter_place *place; /* of the letter */
    bool in_vain;               /* Kafka takes its letter in no form, or is away */
    struct task_record *next;
};

/* Takes the raw record. */
MUST_CHECK struct task_record *record_new(struct broker_record *raw);
/* Replaces r by n records, linked by `next`, that share its raw record and what is in its arena.
 * The offset passes when all are done. */
MUST_CHECK struct task_record *record_split(struct task_record *r, size_t n);
void record_free(struct task_record *r);
/* Adds the memory it takes now to *bytes, until it is freed. */
void record_count(struct task_record *r, _Atomic size_t *bytes);
/* Applied or dead-lettered: the offset may pass. Frees it. */
void record_done(struct task_record *r);
/* Found invalid after decoding. */
void record_reject(struct task_record *r, enum reject_reason reason, struct span place,
                   struct span detail);

/* ---- dead letters (dead.c) ---- */

struct dead_letters;
/* Letters that wait take `max_bytes` together, and hardly more. */
MUST_CHECK struct dead_letters *dead_new(const char *topic, struct broker_producer *producer,
                                         size_t max_bytes);
/* Those not yet acknowledged are freed undone: their records come again. */
void dead_free(struct dead_letters *d);
/* Takes the record, counted by record_count(); its offset passes once Kafka has acknowledged the
 * letter. Until then it stays in memory: dead_hold_back() says who must wait, so that there are
 * few. Thread: any. */
void dead_send(struct dead_letters *d, struct task_record *r, enum dead_reason reason,
               struct span detail);
/* A control whose task never came, as sweep tells it: {"tenant_id", "request_key", "task_id",
 * "source", "record"}. Counted as by record_count(). Thread: sweep. */
void dead_send_control(struct dead_letters *d, const struct json_value *control,
                       _Atomic size_t *bytes);
/* Controls whose letters Kafka has acknowledged since the last call, linked by `next`; the caller
 * tells the database and frees them. Thread: sweep. */
MUST_CHECK struct task_record *dead_sent_controls(struct dead_letters *d);
/* Offers again what Kafka did not take. Thread: ingest. */
void dead_retry(struct dead_letters *d);
/* Pauses each partition one of whose letters Kafka does not take, or whose letters on their way are
 * too many or too large, and lets it go on afterwards. Thread: ingest. */
void dead_hold_back(struct dead_letters *d, struct broker_consumer *consumer);
/* A consumer knows of no pause for what is assigned to it. Thread: ingest. */
void dead_assigned(struct dead_letters *d, const char *topic, int32_t partition);
/* False: controls must wait for the same reasons; the database tells them again. Thread: sweep. */
bool dead_takes_controls(struct dead_letters *d);
/* Letters on their way, and those of them that were offered in vain. Thread: any. */
size_t dead_waiting(struct dead_letters *d);
size_t dead_in_vain(struct dead_letters *d);

/* ---- rounds (submit_batch.c) ---- */

/* Moves to the front, in order, at most the limits' worth of records of which no two speak of the
 * same task, request or run, except consecutive signals of one type, and none of one that those
 * set aside speak of; the rest keeps its order behind them. No later record of a task passes an earlier one; one that names a run without
 * its task passes none of its partition, and none there passes it. Returns how many; at least one,
 * if nothing is set aside. */
size_t round_pick(struct task_record **records, size_t n, const struct aside *aside,
                  const struct fence_limits *limits, struct arena *arena);

struct fence_submit_item submit_item(const struct task_record *r);

/* Sets keeps_order if the record starts a run whose handler may depend on the order of the
 * partition. That includes every handler that only other pods declare. */
/* `handler` is NULL if this pod does not serve it. */
void note_order(const struct config_handler *handler, struct task_record *r);
/* Whether the two must be stored in the order of their offsets for that reason. */
bool shares_order(const struct task_record *a, const struct task_record *b);

#endif
