/* broker: Kafka and nothing else. Bytes up, bytes down.
 *
 * Purpose    One `struct broker` says how Kafka is reached (checked properties). From it come
 *            consumers with offsets stored only for what is done, an idempotent producer, a
 *            transactional producer with clear outcomes, bounded read-backs, topics and, for
 *            development, a mock cluster inside this process.
 * Ownership  What an _open function returns is closed by its _close, which accepts NULL. A broker
 *            outlives what was opened from it. A record is one allocation of its own: any thread
 *            may keep it, also past the consumer. Messages and headers passed in are copied before
 *            the call returns.
 * Threads    One per monitored consumer. Callbacks run on the thread that polls or flushes.
 *            "Thread:" says who may call; where it is missing: one thread at a time per handle.
 * Errors     enum broker_result says what the caller may do next, struct broker_error says it to a
 *            person. Outputs `ret_…` are set only on BROKER_OK. A `ret_error` may be NULL.
 * Never      knows what a run is; stores an offset that nobody called done; retries an unknown
 *            commit; logs, except for a monitored consumer's findings.
 */
#ifndef HOLDFAST_BROKER_BROKER_H
#define HOLDFAST_BROKER_BROKER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/span.h"

struct config;

enum broker_result {
    BROKER_OK,      /* it happened */
    BROKER_REFUSED, /* by rule (property, size, authorisation): the same again gives the same */
    BROKER_RETRY,   /* clearly did not happen: may be tried again, also with the same handle */
    BROKER_UNKNOWN, /* may have happened: close the handle, read back, then decide */
    BROKER_FENCED   /* taken over, or the transaction outlived its time-out: close the handle, prove
                       anew that you may act; the read-back says what the last commit did */
};
const char *broker_result_word(enum broker_result result);

struct broker_error {
    char text[512];
    bool hidden; /* of a read-back: a transaction that has not ended hides the end of a partition */
    int32_t hidden_partition;
    int64_t hidden_from; /* the first offset that nobody can read: where that transaction began */
    bool for_a_person;   /* of a transaction or a read-back: a right or a topic is missing; the same
                            succeeds once somebody has mended that */
    bool has_fix;        /* the text names the option to change */
};

/* ---- Connection: properties and identity ---- */

enum broker_scope { BROKER_ALL, BROKER_CONSUMER, BROKER_PRODUCER };

/* One `kafka.<name>`, `kafka.consumer.<name>` or `kafka.producer.<name>`; the narrower one wins. */
struct broker_property {
    const char *name;
    const char *value;
    enum broker_scope scope;
};

struct broker_hooks {
    void *opaque;
    /* Thread: librdkafka's own. */
    void (*log)(void *opaque, int syslog_level, const char *facility, const char *text);
    /* What a person should know. Thread: the polling one, or the one that refreshes tokens. */
    void (*error)(void *opaque, const char *text, bool fatal);
};

struct broker;
/* Checks every property: a guarded one is refused with its reason, an unknown or invalid one with
 * librdkafka's own message. Connects to nothing. `hooks` may be NULL. */
MUST_CHECK enum broker_result broker_open(const struct broker_property *properties, size_t n,
                                          const struct broker_hooks *hooks, struct broker **ret,
                                          struct broker_error *ret_error);
/* The same with the pass-through properties of a configuration. `bootstrap`, where not NULL, goes
 * before the file's. */
MUST_CHECK enum broker_result broker_open_config(const struct config *config, const char *bootstrap,
                                                 const struct broker_hooks *hooks,
                                                 struct broker **ret,
                                                 struct broker_error *ret_error);
void broker_close(struct broker *broker);
/* Whether broker_open_config() accepts the options. Runs no token command. */
MUST_CHECK enum broker_result broker_check_config(const struct config *config,
                                                  struct broker_error *ret_error);

/* Why `name` may not be set by a user, NULL if it may. */
const char *broker_property_guard(const char *name);
/* The effective client configuration of a scope, one name and value at a time, secrets as
 * "********". */
void broker_config_dump(const struct broker *broker, enum broker_scope scope,
                        void (*row)(void *opaque, const char *name, const char *value),
                        void *opaque);
/* Waits for a broker's answer: Kafka's cluster id. BROKER_RETRY when nobody answers in time.
 * Thread: any. */
MUST_CHECK enum broker_result broker_cluster_id(struct broker *broker, int timeout_ms, char *ret,
                                                size_t size, struct broker_error *ret_error);
struct broker_place {
    char advertised[272];    /* "kafka-1:9092" */
    char host[256], port[8]; /* where clients go: there, or as `kafka.address.map` says */
};
/* Waits for a broker's answer: the first `max` brokers of the cluster; *ret_n is how many it has.
 */
MUST_CHECK enum broker_result broker_places(struct broker *broker, int timeout_ms,
                                            struct broker_place *ret, size_t max, size_t *ret_n,
                                            struct broker_error *ret_error);
/* The cluster is a mock (no isolation, no fencing, forgets): exactly_once must be refused on it. */
bool broker_cluster_is_mock(const char *cluster_id);

/* Counted since broker_open over all its handles. Thread: any. */
struct broker_stats {
    uint64_t consumed, done, done_stale, rebalances, commit_failures, produced, delivered, refused,
        failed;
    uint64_t txn_committed, txn_aborted, txn_unknown, txn_fenced;
};
void broker_stats(const struct broker *broker, struct broker_stats *ret);

/* Partitions that deliver nothing for now: one of their records is not done, and 50,000 others
 * since. They go on by themselves. Thread: any. */
size_t broker_partitions_waiting(const struct broker *broker);

/* ---- Messages and records ---- */

struct broker_header {
    struct span name;
    struct span value; /* p NULL: a header without value */
};

/* p NULL in key or value is Kafka's null (a value of null is a tombstone). */
struct broker_message {
    const char *topic;
    int32_t partition; /* BROKER_BY_KEY: chosen from the key by murmur2, as Java clients do */
    struct span key, value;
    const struct broker_header *headers;
    size_t header_count;
    int64_t timestamp_ms; /* Unix time; 0: now */
};
#define BROKER_BY_KEY (-1)

struct broker_record {
    const char *topic;
    int32_t partition;
    int64_t offset;
    int64_t timestamp_ms; /* -1: none */
    struct span key, value;
    const struct broker_header *headers;
    size_t header_count;
    /* Not NULL: the record is too large, and has no value here. Its bytes and digest, or "unknown"
     * if it could not be decompressed. Only from a monitored consumer. */
    const char *omitted;
    uint64_t generation; /* of the partition's assignment to this consumer */
};
/* Thread: any. NULL is fine. Freeing a consumed record that is not done holds its partition's
 * offset where it is until the partition is assigned anew: the record then comes again. */
void broker_record_free(struct broker_record *record);

/* ---- Consumer ---- */

/* Called on the polling thread from within broker_poll or broker_consumer_close. */
struct broker_consumer_callbacks {
    void *opaque;
    void (*assigned)(void *opaque, const char *topic, int32_t partition);
    /* Records of it that are still out are somebody else's now: drop those not begun. Up to
     * revoke_wait_ms is then waited for those that are being made durable, their offsets are
     * committed, then the partition is given up. lost: it was already taken; nothing is waited for
     * or committed. */
    void (*revoked)(void *opaque, const char *topic, int32_t partition, bool lost);
    /* The offset at which a new partition starts; negative, or no function: that of the group. */
    int64_t (*start)(void *opaque, const char *topic, int32_t partition);
};

struct broker_consumer_options {
    const char *group;
    const char *const *topics;
    size_t topic_count;
    int revoke_wait_ms;     /* 0: 500 */
    int commit_interval_ms; /* 0: 1000; stored offsets are committed by broker_poll that often */
    /* For topics whose records must not be missed: exports lag, reports records removed unread, and
     * fails the consumer (broker_consumer_failed) when a topic is recreated or a partition
     * stalls. */
    bool monitored;
    struct broker_sampler *sampler; /* kept up to date by a monitored consumer; may be NULL */
    /* For hints, which a poll of the database backs up: fetches less often while idle, and so takes
     * longer to start or resume a partition. A configured fetch.wait.max.ms takes precedence. */
    bool long_poll;
    /* Reads the topics in turn, and allows broker_set_pace() but not broker_consumer_wake(). */
    bool by_topic;
    struct broker_consumer_callbacks callbacks;
};

struct broker_consumer;
MUST_CHECK enum broker_result broker_consumer_open(struct broker *broker,
                                                   const struct broker_consumer_options *options,
                                                   struct broker_consumer **ret,
                                                   struct broker_error *ret_error);
/* No record that is still out will be done, so closing need not wait. Thread: the one that polls. */
void broker_abandon_outstanding(struct broker_consumer *consumer);
/* Commits what is done, leaves the group. Records still out stay valid; done on them is ignored
 * from then on. A consumer that is just joining waits up to 5 s for its first assignment. */
void broker_consumer_close(struct broker_consumer *consumer);

/* The next record, or NULL after timeout_ms. Must be called at least every max.poll.interval.ms,
 * also while paused. */
struct broker_record *broker_poll(struct broker_consumer *consumer, int timeout_ms);
/* Makes the current or the next broker_poll return early. Thread: any, until the close begins. */
void broker_consumer_wake(struct broker_consumer *consumer);
/* Waits for one, then takes what is there, up to max. */
size_t broker_poll_many(struct broker_consumer *consumer, struct broker_record **ret, size_t max,
                        int timeout_ms);
/* This record is durably applied or dead-lettered: its offset may pass. Only the contiguous done
 * prefix of a partition is stored; done on a record of an earlier assignment is ignored. The record
 * stays valid. Thread: any. */
void broker_done(struct broker_record *record);

/* Paused partitions deliver nothing and stay assigned; "all" also holds for partitions assigned
 * later. Thread: any. */
void broker_pause_all(struct broker_consumer *consumer);
void broker_resume_all(struct broker_consumer *consumer);
void broker_pause(struct broker_consumer *consumer, const char *topic, int32_t partition);
void broker_resume(struct broker_consumer *consumer, const char *topic, int32_t partition);
/* A pause for another reason: the partition delivers only when neither applies. */
void broker_hold(struct broker_consumer *consumer, const char *topic, int32_t partition, bool held);
/* Also applies to partitions that are assigned later. A trickle is 100 records a second.
 * Thread: the one that polls. */
enum broker_pace { PACE_FULL, PACE_TRICKLE, PACE_PAUSED };
void broker_set_pace(struct broker_consumer *consumer, const char *topic, enum broker_pace pace);
/* Handed out and not done. Thread: any. */
size_t broker_outstanding(struct broker_consumer *consumer);
/* Not recoverable (fatal client error, recreated topic, stall): close and open again. */
bool broker_consumer_failed(struct broker_consumer *consumer);

/* ---- Producer: idempotent, acks=all ---- */

/* OK: acknowledged at `offset`; REFUSED: for what the message is, and never accepted; RETRY: surely
 * not there (also where a right or the topic is missing); UNKNOWN: may be there. Runs on whichever
 * thread is inside produce, poll or flush of this producer. */
typedef void broker_delivered(void *opaque, enum broker_result result, int32_t partition,
                              int64_t offset, const char *text);

/* Causes of a failed write that the result does not tell apart. */
enum broker_cause {
    BROKER_CAUSE_OTHER,
    BROKER_CAUSE_TIMESTAMP, /* outside the topic's limits */
    BROKER_CAUSE_CORRUPT,   /* damaged in transit; some brokers also say so of an invalid message */
};
/* `text` is that of a delivery or of a transaction's error. */
enum broker_cause broker_cause_of(const char *text);

/* A client that has failed for good (it lost its place in a partition, or the right to write) is
 * replaced by the next call, at most once a second; until then produce answers RETRY. What it still
 * held is told to its callbacks. */
struct broker_producer;
MUST_CHECK enum broker_result broker_producer_open(struct broker *broker,
                                                   struct broker_producer **ret,
                                                   struct broker_error *ret_error);
/* The same, but messages wait for broker_flush(), so that those of a partition share a request. */
MUST_CHECK enum broker_result broker_producer_open_lingering(struct broker *broker,
                                                             struct broker_producer **ret,
                                                             struct broker_error *ret_error);
/* How many of the first messages are certain to fit one request. The first always counts. */
size_t broker_count_fitting(const struct broker *broker, const struct broker_message *messages,
                            size_t n);
/* Waits up to 5 s for what is queued. */
void broker_producer_close(struct broker_producer *producer);
/* Queues. BROKER_RETRY: the queue is full, poll first; or there is no such topic, or no right to
 * it. REFUSED: too large. `delivered` may be NULL (a hint); it is called exactly once after
 * BROKER_OK. Thread: any. */
MUST_CHECK enum broker_result broker_produce(struct broker_producer *producer,
                                             const struct broker_message *message,
                                             broker_delivered *delivered, void *opaque,
                                             struct broker_error *ret_error);
/* Serves delivery callbacks. Thread: any. */
void broker_producer_poll(struct broker_producer *producer, int timeout_ms);
/* Calls `watcher` on a thread of librdkafka when a poll would have callbacks to run. It must not
 * block or use the producer. NULL removes it. Thread: any. */
void broker_producer_watch(struct broker_producer *producer, void (*watcher)(void *), void *opaque);
/* BROKER_OK: nothing is in flight any more (each callback was called); RETRY: some still are. */
MUST_CHECK enum broker_result broker_flush(struct broker_producer *producer, int timeout_ms);

/* ---- Transactional producer ---- */

/* Whether a topic with this max.message.bytes is certain to refuse the message. False if max_bytes
 * is 0 or messages are compressed. */
bool broker_exceeds_limit(const struct broker *broker, const struct broker_message *message,
                          int32_t max_bytes);

struct broker_txn;
/* Fences every earlier producer of this id and settles its transaction, then returns BROKER_OK.
 * Unless max_bytes is 0, messages are combined into batches of at most that size. */
MUST_CHECK enum broker_result broker_txn_open(struct broker *broker, const char *transactional_id,
                                              int transaction_timeout_ms, int timeout_ms,
                                              int32_t max_bytes,
                                              struct broker_txn **ret,
                                              struct broker_error *ret_error);
void broker_txn_close(struct broker_txn *txn);
MUST_CHECK enum broker_result broker_txn_begin(struct broker_txn *txn,
                                               struct broker_error *ret_error);
/* `tag` names the message in broker_txn_refused. REFUSED: this message only; the transaction goes
 * on without it. */
MUST_CHECK enum broker_result broker_txn_produce(struct broker_txn *txn,
                                                 const struct broker_message *message, uint64_t tag,
                                                 struct broker_error *ret_error);
/* OK: all of it so far is in Kafka. RETRY: not all of it, not in time; abort. */
MUST_CHECK enum broker_result broker_txn_flush(struct broker_txn *txn, int timeout_ms,
                                               struct broker_error *ret_error);
/* OK: committed. RETRY: clearly aborted, nothing is visible, begin again. UNKNOWN, FENCED: close
 * the handle. */
MUST_CHECK enum broker_result broker_txn_commit(struct broker_txn *txn, int timeout_ms,
                                                struct broker_error *ret_error);
/* Aborts by taking a new epoch, so that no late request of this transaction can join a later one.
 * Like an open, that fences any other producer of the id. OK: aborted. UNKNOWN, FENCED: close the
 * handle; opening a new one settles it. */
MUST_CHECK enum broker_result broker_txn_abort(struct broker_txn *txn, int timeout_ms,
                                               struct broker_error *ret_error);
/* After a commit that answered RETRY: did Kafka itself refuse a message for what it is (size), and
 * which? It refuses whole batches: any message of that batch may be named; sent alone it is plain.
 */
bool broker_txn_refused(const struct broker_txn *txn, uint64_t *ret_tag);
/* Whether that message was too large to share a batch, so that it caused the refusal itself. */
bool broker_txn_refused_alone(const struct broker_txn *txn);

/* After a commit: where one message of the transaction is in `topic`. False if it had none there. */
bool broker_txn_sample(const struct broker_txn *txn, const char *topic, uint64_t *ret_tag,
                       int32_t *ret_partition, int64_t *ret_offset);
/* The last stable offset of each partition, for the caller to free. Waits up to timeout_ms for each
 * of two responses. */
MUST_CHECK enum broker_result broker_txn_topic_ends(struct broker_txn *txn, const char *topic,
                                                    int timeout_ms, int64_t **ret, int32_t *ret_n,
                                                    struct broker_error *ret_error);

/* Kafka (4.4 in KRaft mode) ends a transaction without its markers in partitions that have no
 * leader at that instant, as all have when their only broker stops; it answers that it is committed
 * or aborted, and what it holds stays unreadable until that producer ends another one there, and
 * then shares that one's fate. */

/* Where a transaction that was answered as ended has not ended, as far as can be seen: nobody can
 * read its partition beyond `stable`, and its own records there begin at `first`. `stable` ==
 * `first`: it is this one that was not ended. Less: somebody else's began before and is under way.
 */
struct broker_open_end {
    size_t txn;        /* its index in the call */
    const char *topic; /* of the transaction, until it begins the next */
    int32_t partition;
    int64_t first, stable;
};
/* After commits that answered OK: returns as soon as all have ended everywhere (*ret_n is 0), or
 * after `wait_ms` with what has not, for the caller to free. All partitions are asked about at
 * once. RETRY: one of them does not answer. */
MUST_CHECK enum broker_result broker_txns_await_ends(struct broker_txn *const *txns, size_t n,
                                                     int wait_ms, struct broker_open_end **ret,
                                                     size_t *ret_n, struct broker_error *ret_error);
/* Between transactions: aborts what was forgotten of this id's earlier ones in this partition and
 * in all partitions of another topic. What other ids have left there stays. */
MUST_CHECK enum broker_result broker_txn_end_forgotten(struct broker_txn *txn, const char *topic,
                                                       int32_t partition, const char *whole_topic,
                                                       int timeout_ms,
                                                       struct broker_error *ret_error);

/* ---- Read-backs (read_committed, no group) ---- */

/* Opening and closing its two clients takes far longer than a short read-back. While `share` is set,
 * this thread's read-backs reuse them. Clear it before the thread or the broker ends. */
void broker_share_readers(bool share);

/* The last committed record of a partition, by stepping back from the high watermark once the last
 * stable offset has reached it; RETRY with `hidden` when it has not within a second. *ret is NULL
 * with BROKER_OK when there is none. */
MUST_CHECK enum broker_result broker_last_of_partition(struct broker *broker, const char *topic,
                                                       int32_t partition, int timeout_ms,
                                                       struct broker_record **ret,
                                                       struct broker_error *ret_error);
/* The last record of a partition, committed or not. */
MUST_CHECK enum broker_result broker_last_written(struct broker *broker, const char *topic,
                                                  int32_t partition, int timeout_ms,
                                                  struct broker_record **ret,
                                                  struct broker_error *ret_error);
/* The record at an offset, committed or not. *ret is NULL with BROKER_OK if there is none. */
MUST_CHECK enum broker_result broker_record_at(struct broker *broker, const char *topic,
                                               int32_t partition, int64_t offset, int timeout_ms,
                                               struct broker_record **ret,
                                               struct broker_error *ret_error);
/* Whether exactly one marker follows the last committed record, which is at `offset`. Consumers
 * never see markers, but each takes an offset. */
MUST_CHECK enum broker_result broker_has_one_marker(struct broker *broker, const char *topic,
                                                    int32_t partition, int64_t offset,
                                                    int timeout_ms, bool *ret,
                                                    struct broker_error *ret_error);
/* Borrowed record; false stops the scan. */
typedef bool broker_scan_fn(void *opaque, const struct broker_record *record);
/* Every committed record of all partitions from `since_ms` (unix time; 0: all) to the high
 * watermarks as they were at the call, in offset order per partition. BROKER_OK: all seen, or
 * stopped by the function. RETRY with `hidden`: a partition's last stable offset has not reached
 * its watermark within 15 s. */
MUST_CHECK enum broker_result broker_read_since(struct broker *broker, const char *topic,
                                                int64_t since_ms, int timeout_ms,
                                                broker_scan_fn *each, void *opaque,
                                                struct broker_error *ret_error);
/* The same for the last `offsets` offsets of each partition, with a tenth of a second for `hidden`.
 * *ret_more: a partition has earlier ones. */
MUST_CHECK enum broker_result broker_read_last(struct broker *broker, const char *topic,
                                               int64_t offsets, int timeout_ms,
                                               broker_scan_fn *each, void *opaque, bool *ret_more,
                                               struct broker_error *ret_error);
/* Where a read of a topic ends: its high watermarks as of the first try; and how far it has come.
 * All zero before that. */
struct broker_ends {
    int64_t *high; /* by partition */
    int64_t *next; /* the same: first offset that was not read yet */
    int32_t partitions;
    bool removed; /* Kafka may have removed records of the range; certain if it had offsets */
};
void broker_ends_clear(struct broker_ends *ends);
/* What a read covers. */
struct broker_range {
    int64_t since_ms;       /* Unix time; 0: from the beginning */
    const int64_t *offsets; /* by partition, 0 for any further one: nothing earlier is needed */
    int32_t partitions;
    bool by_offsets;  /* begin at `offsets`, not at `since_ms` */
    bool uncommitted; /* also aborted and open transactions; nothing is `hidden` then */
};
/* The same for a caller that has something else to do meanwhile: RETRY with `hidden` comes after a
 * tenth of a second. Tries with the same *ends all read up to the watermarks of the first, so that
 * transactions begun since do not put off the end, and each goes on where the one before ended,
 * whatever ended it. */
MUST_CHECK enum broker_result broker_try_read(struct broker *broker, const char *topic,
                                              const struct broker_range *range, int timeout_ms,
                                              struct broker_ends *ends, broker_scan_fn *each,
                                              void *opaque, struct broker_error *ret_error);
/* OK: in every partition the last stable offset reached the high watermark as it was at the first
 * call with these *ends: no transaction that had begun before it is open. RETRY with `hidden`: in
 * one it did not within `timeout_ms`. */
MUST_CHECK enum broker_result broker_all_readable(struct broker *broker, const char *topic,
                                                  int timeout_ms, struct broker_ends *ends,
                                                  struct broker_error *ret_error);
/* Sum over partitions of high watermark minus committed offset of a group; for status and tests. */
MUST_CHECK enum broker_result broker_group_lag(struct broker *broker, const char *group,
                                               const char *topic, int timeout_ms, int64_t *ret_lag,
                                               struct broker_error *ret_error);
/* A group's position in a topic, in offsets summed over the partitions. */
struct broker_group_position {
    int64_t lag;
    int64_t lost;       /* between the committed offset and the start of the log */
    int64_t maybe_lost; /* before the start of the log, where no offset is committed */
};
MUST_CHECK enum broker_result broker_group_position(struct broker *broker, const char *group,
                                                    const char *topic, int timeout_ms,
                                                    struct broker_group_position *ret,
                                                    struct broker_error *ret_error);
/* Whether Kafka denies this login the READ privilege on a group, which joining and committing need.
 * Changes no offset. False also without an answer within timeout_ms. Thread: any. */
bool broker_group_is_denied(struct broker *broker, const char *group, const char *topic,
                            int timeout_ms);
/* Whether Kafka currently denies a monitored consumer its group. Thread: any. */
bool broker_has_denied_consumer(const struct broker *broker);
/* The same two for the READ privilege on a topic. */
bool broker_topic_is_denied(struct broker *broker, const char *group, const char *topic,
                            int timeout_ms);
bool broker_has_denied_topic(const struct broker *broker);

/* ---- Topics ---- */

struct broker_topic {
    char name[250];
    const char *role; /* the name without the prefix; may be NULL */
    int32_t partitions;
    bool compact_only;         /* the relay's memory: cleanup.policy=compact, small segments */
    bool may_compact;          /* only the last record of a key need matter to its readers */
    bool partitions_are_order; /* adding some would break the order per key: apply never does */
    bool log_append_time;      /* its records bear the broker's time: the relay searches by it */
    bool only_copy;            /* PostgreSQL cannot replace its unread records, so they are kept longer */
};

enum broker_topic_role {
    BROKER_TASKS,
    BROKER_INTENTS,
    BROKER_WAKEUPS,
    BROKER_RESULTS,
    BROKER_DEAD_LETTERS,
    BROKER_RELAY,
    BROKER_COMPLETIONS,
    BROKER_TOPIC_ROLES
};
/* The topics of an installation: `<prefix>tasks` … ; relay has one partition a shard. */
void broker_topics_of(const char *prefix, int32_t partitions, int32_t shards,
                      struct broker_topic ret[BROKER_TOPIC_ROLES]);

struct broker_topic_state {
    bool exists, created, ok;
    int32_t partitions, replication;
    int32_t min_insync; /* 0: the broker does not report it */
    bool reports_cleanup, reports_retention; /* cleanup.policy, retention.ms */
    int32_t in_sync;           /* replicas of its worst partition; 0 if that has no leader */
    int32_t max_message_bytes; /* 0: not known */
    bool unclean_election, compacted;
    bool log_append_time; /* message.timestamp.type; else records bear their writer's time */
    int64_t retention_ms; /* how long a record is kept; -1: for ever */
    char detail[256];     /* what is wrong, and what to do about it; may be empty when ok */
};
/* Makes what is missing, adds partitions where that breaks no order, and turns off unclean leader
 * election. Changes nothing else. One state per topic. */
MUST_CHECK enum broker_result broker_topics_apply(struct broker *broker,
                                                  const struct broker_topic *topics, size_t n,
                                                  int replication, int timeout_ms,
                                                  struct broker_topic_state *ret,
                                                  struct broker_error *ret_error);
MUST_CHECK enum broker_result broker_topics_check(struct broker *broker,
                                                  const struct broker_topic *topics, size_t n,
                                                  int timeout_ms, struct broker_topic_state *ret,
                                                  struct broker_error *ret_error);

/* What a drill made and takes away again. One that is not there is fine. */
MUST_CHECK enum broker_result broker_topics_remove(struct broker *broker,
                                                   const struct broker_topic *topics, size_t n,
                                                   int timeout_ms, struct broker_error *ret_error);
/* All groups whose name begins so. REFUSED: one still has members. */
MUST_CHECK enum broker_result broker_groups_remove(struct broker *broker, const char *prefix,
                                                   int timeout_ms, struct broker_error *ret_error);

/* ---- Mock cluster: development only ---- */

struct broker_mock;
/* A cluster inside this process on random loopback ports; see broker_cluster_is_mock for what it
 * lacks. */
MUST_CHECK enum broker_result broker_mock_open(const struct broker_topic *topics, size_t n,
                                               struct broker_mock **ret,
                                               struct broker_error *ret_error);
const char *broker_mock_bootstrap(const struct broker_mock *mock);
/* Makes the address of a proxy, which is borrowed, the bootstrap address. */
void broker_mock_advertise(struct broker_mock *mock, const char *address);
/* Writes the bootstrap address and a newline to a file, whole or not at all. */
MUST_CHECK enum broker_result broker_mock_write(const struct broker_mock *mock, const char *path,
                                                struct broker_error *ret_error);
void broker_mock_close(struct broker_mock *mock);

#endif
