// outbox/relay/relay_int.h: inside of the relay. Private to outbox.
//
// Each shard of the event rows is published by one pod at a time, under the service lease
// shard:<n>, with a transactional producer of its own and its own partition of the relay topic. A
// lane is a thread with a database connection; shard n belongs to lane n modulo lanes in every pod.
#ifndef HOLDFAST_OUTBOX_RELAY_RELAY_INT_H
#define HOLDFAST_OUTBOX_RELAY_RELAY_INT_H

#include "base/arena.h"
#include "base/lock.h"
#include "fence/calls/ledger.h"
#include "fence/poll_filter.h"
#include "outbox/outbox_int.h"
#include "outbox/relay/relay_mark_int.h"
#include "schemas/messages/intent.h"

enum { RELAY_SHARDS_MAX = 256, RELAY_ROUTES_MAX = RELAY_SHARDS_MAX };
enum { RELAY_DEFER_MS = 100 }; // how long routine events wait for another event

// Where shards are published: the results topic, or the topic of a route.
struct relay_destination {
    char topic[OUTBOX_TOPIC_SIZE];
    char state_topic[OUTBOX_TOPIC_SIZE]; // holds the identities of its batches
    _Atomic int64_t max_age_ms;          // older rows are held back; 0: none is
    _Atomic int64_t retention_us;        // when the topic's retention was looked at
    _Atomic int32_t max_bytes;           // its max.message.bytes at that time; 0: not known
    int32_t shard;                       // a route's only shard
    atomic_bool wanted;                  // a route is configured on some pod, or has events
};

enum shard_state {
    SHARD_FREE,     // somebody else's, as far as is known
    SHARD_STARTING, // held; what was published before is not known yet
    SHARD_RUNNING,  // held; nothing is between Kafka's commit and the delete
};

// Of a start: is anything of this shard's earlier transactions left open in the result topic?
struct relay_settling {
    struct broker_ends ends; // of the topic, as of the first look
    int64_t wait_ms;  // until what may be the shard's own is aborted, and again; 0: not begun
    int64_t abort_us; // when that is
    bool ended;       // it was done: what still hides the topic is somebody else's
    bool done;
};

// Where the result topic is hidden by somebody else for good: the shard has committed behind it.
struct relay_foreign {
    bool known;
    int32_t partition;
    int64_t from;
};

// Somebody else's transaction at the end of a partition of the result topic.
struct relay_hiding {
    int64_t from; // where it began
    int64_t since_us;
    int64_t longest_ms; // that the brokers allow a transaction; 0 until it is needed
    bool hangs;         // already logged
};

struct relay_hidings {
    struct relay_hiding *by_partition;
    size_t n;
};

// Where the shard's next start may begin to read its topic.
struct relay_bookmark {
    int64_t *offsets; // by partition, as last stored or loaded
    int32_t partitions;
    // A record that the shard has published. Only in the same topic is it at the same offset.
    struct {
        bool known;
        int32_t partition;
        int64_t offset;
        struct uuid event_id;
    } witness;
    int64_t due_us;   // when to store it next
    int64_t quiet_us; // not before, however much is published
    int64_t failing_since_us; // 0 after Kafka has answered
    int slow_answers;         // each doubles the wait for Kafka
};

struct shard {
    int32_t number;
    struct relay_destination *to;
    int32_t partition;           // of to->state_topic
    struct relay_hidings hiding; // of a route; the shards of the results topic share their lane's
    bool checked;                // a route's topics exist, as of this start
    bool gives_up;               // a route has failed for so long that another pod should try
    char name[24]; // of its lease
    char transactional_id[2 * OUTBOX_TOPIC_SIZE + 16];
    enum shard_state state; // written under the lane's lock: the keeper reads it
    int64_t epoch;          // of the lease; the same
    int64_t again_us;       // no turn before (back-off)
    struct poll poll;       // for its lease, while another pod holds that
    struct broker_txn *txn;

    int64_t batch; // number of the last batch published
    char system_identifier[24];
    int64_t timeline;        // the database's, as found at start
    int64_t server_start_us; // the same
    int64_t count_us;        // when they are counted next
    int32_t held_back;       // rows too old to be published, as last counted
    int64_t hidden_us;       // since when the end of the own partition is hidden; 0: it is not
    struct relay_settling settling;
    struct relay_foreign foreign;
    int64_t failing_us;          // since when Kafka takes nothing of it; 0: it does
    struct relay_search *search; // the scan of a start
    int64_t gate_wait_ms;        // how long a start last waited for the gate
    struct relay_bookmark bookmark;

    // The last batch, in Kafka and not deleted yet. Until delete_due_us further transactions may
    // extend it, each with an identity that names all of its rows. Then it is deleted first.
    int64_t delete_due_us;
    int64_t *published_seqs;
    struct uuid *published_ids;
    size_t published_n;
    int64_t published_open_xid, published_next_xid; // when it was read
    int64_t published_us;                           // when Kafka answered that it is committed
    bool published_ended;                           // and it has ended, wherever it wrote

    int64_t deferred_until_us; // 0: no events are waiting for a later transaction
    int64_t probe_until_us; // its last read was empty: until then a probe may replace the next

    int32_t limit; // rows a read; grows while batches stay small in bytes
    struct relay_mark mark;
    int64_t *omitted; // sequences that the broker refused, once for each refusal
    size_t omitted_n;
    int64_t corrupt_seq; // the last row that the broker called corrupt, and how often
    int corrupt_n;
    bool restamps; // a route refused a timestamp: until it has caught up, it uses the current time
};

struct relay_lane {
    struct relay *relay;
    int index;
    pthread_t thread;
    struct fence *lane;
    struct arena *arena;              // of one turn
    struct broker_producer *producer; // at_least_once only
    struct shard *shards;
    size_t shards_n;
    struct relay_batch *batches; // room for one of each shard
    struct relay_hidings hiding; // of the result topic
    bool routes;                 // its shards are routes
    _Atomic int64_t alive_us; // when the lane said so last, or until when it waits for work
    struct lock lock;
    struct condition told; // notify or stop
    atomic_bool look;      // set under the lock
    int64_t starts_due_us; // under the lock: when to read announced starts; 0: there are none
    int64_t defer_until_us; // its value for this round
    int64_t worked_us;     // when something was published last
    int64_t unannounced_us; // when a poll last found events that this pod had not announced
    size_t read_n;         // rows of the last read
    bool notified;         // this pod has written events since the last round
    bool behind;           // the last read did not get all that waits
    enum outcome read;     // how it ended, as logged
    int64_t failing_us;    // since when Kafka takes nothing of any shard; 0: it does
    int64_t bookmarks_us;  // no bookmark is stored before, because Kafka did not answer
    int64_t idle_us;       // how long the next wait is
};

struct relay {
    struct outbox *outbox;
    struct relay_destination results;
    struct relay_destination *routes[RELAY_ROUTES_MAX]; // only the keeper appends
    atomic_size_t routes_n;
    int64_t declare_us; // when the keeper next declares the routes
    char source[OUTBOX_TOPIC_SIZE]; // ce_source
    struct relay_lane *lanes;
    size_t lanes_n;
    size_t result_lanes_n; // the first ones; as many again serve routes
    pthread_t keeper;
    struct lock keeper_lock;
    struct condition keeper_told; // stop
    atomic_bool stop;
    atomic_int shards_held;
    atomic_int shards_leaving; // of those held, to be given to another pod
    atomic_int shards_starting;
    atomic_int lanes_connected;
    atomic_bool topic_checked;
    atomic_bool facts_known; // `strict` has its value
    atomic_int shards;          // of the installation
    atomic_int pods;            // that relay, as last heard
    atomic_int share;           // shards that this pod should hold at most
    atomic_bool failing;        // a shard could not be published for long, as the keeper is to say
    atomic_bool strict; // by the configuration or the installation: a barrier before each batch
};

// What a turn of a shard came to.
enum turn {
    TURN_WORKED,  // published something, or moved on: come again at once
    TURN_IDLE,    // nothing to do
    TURN_LATER,   // something is in the way; again_us says when to look
    TURN_RESTART, // Kafka's answer was not clear, or the database is another one: start procedure
    TURN_LOST,    // another pod holds the shard
};

// Of one shard in one round.
struct relay_batch {
    struct shard *shard;
    const struct ledger_event *rows;
    size_t n;
    enum turn turn;
    bool drained; // these are all the rows that the shard had
    struct broker_message *messages; // the encoded rows; set by batches_publish()
};

bool relay_exactly_once(const struct relay *relay);
struct db_int relay_max_age(const struct shard *s);
void shard_later(struct shard *s, int64_t ms);

// relay_fail.c: Kafka took nothing of this shard, or all there was. A pod for which that stays so
// leaves the shards to others.
void shard_failed(struct relay_lane *lane, struct shard *s);
void shard_works(struct relay_lane *lane, struct shard *s);
// A right or a topic is missing. Nothing is wrong with the events: they wait as they are.
void shard_barred(struct relay_lane *lane, struct shard *s, const struct broker_error *error);
// What the relay rests on in Kafka is there and as it should be. Asked again after a failure.
bool relay_topic_is_good(struct relay *relay);

// relay_keep.c: the leases are renewed by a thread of their own, as long as their lane shows that
// it moves.
void *relay_keeper(void *relay);
void lane_alive(struct relay_lane *lane);
void lane_rests(struct relay_lane *lane, int64_t until_us); // no sign of life is due before

// relay_age.c: rows older than the result topic's retention. Kafka no longer remembers whether they
// were published: they are counted, told and left where they are. A person who raises the retention
// above their age has them published.
void relay_look_at_retention(struct relay *relay, struct relay_destination *to);
// Whether the topic is certain to refuse the message, by a limit that is at most seconds old.
bool relay_too_large(struct relay *relay, struct relay_destination *to,
                     const struct broker_message *message);
void shard_count_held_back(struct relay_lane *lane, struct shard *s);

// relay_routes.c
// Declares the configured routes and updates relay->routes, every few seconds. Thread: the keeper.
void relay_learn_routes(struct relay *relay, struct fence *fence, struct arena *arena);
// Gives the lane a shard for each new route that belongs to it.
void lane_adopt_routes(struct relay_lane *lane);
// TURN_WORKED if the route's topics exist. A missing one would block the lane until a timeout.
enum turn route_check(struct relay_lane *lane, struct shard *s);

// relay.c
void relay_wake_route_lanes(struct relay *relay);
// The lease ran out (Kafka was slow). Taken again: TURN_WORKED when nobody held it in between,
// which the epoch tells: then all that is known still holds. TURN_RESTART when somebody did.
// TURN_LOST when somebody does.
enum turn shard_regain(struct relay_lane *lane, struct shard *s);
struct ledger_shard shard_holder(const struct relay_lane *lane, const struct shard *s);

// relay_start.c: fences the predecessor, compares Kafka with the database, and scans the topic.
enum turn shard_start(struct relay_lane *lane, struct shard *s);
enum turn shard_start_later(struct shard *s, const char *step, const char *detail);
enum turn shard_start_failed(struct relay_lane *lane, struct shard *s, const char *step,
                             const struct broker_error *error);
// Records that the last identity may be wrong, for the next start in any pod. TURN_WORKED when it
// is in the database.
enum turn shard_tell_doubt(struct relay_lane *lane, struct shard *s, bool doubted);
// Of shards_delete(), for one.
enum turn shard_delete(struct relay_lane *lane, struct shard *s, struct db_int batch,
                       const int64_t *seqs, const struct uuid *event_ids, size_t n);

// relay_recover.c: deletes every row of a shard whose event is found in its topic. Progress is kept
// until the shard changes its state.
struct relay_scan {
    const struct ledger_position *position;
    bool ordinary;                     // Kafka's last identity fits the database's history
    const struct relay_identity *hint; // an ordinary start's undeleted batch, or NULL
    int64_t hint_offset;               // in the state topic
    bool hint_has_letters;             // some of its messages became dead letters
    struct db_int batch;               // the number to record with the delete
};
enum turn shard_scan(struct relay_lane *lane, struct shard *s, const struct relay_scan *scan);
void shard_forget_search(struct shard *s);
// Sets *ret_n to 0 or more rows behind `after`, also held-back ones, if it returns TURN_WORKED.
enum turn shard_read_stored(struct relay_lane *lane, struct shard *s, int64_t after, bool bodies,
                            struct arena *arena, struct ledger_event **ret, size_t *ret_n);
// The event ID in a record's headers. False: holdfast did not publish the record.
bool relay_event_id(const struct broker_record *record, struct uuid *ret);

// relay_bookmark.c
// Reads the stored bookmark into s->bookmark, which is empty if there is none.
enum turn shard_load_bookmark(struct relay_lane *lane, struct shard *s);
// Sets *ret to whether the bookmark's offsets are certain to be those of the present topic.
enum broker_result shard_verify_bookmark(struct relay_lane *lane, const struct shard *s, bool *ret,
                                         struct broker_error *ret_error);
// After a commit: takes a new witness, and makes the bookmark due.
void batch_moves_bookmark(const struct relay_batch *b);
// At the end of a round: stores at most one bookmark that is due.
void batches_store_bookmark(struct relay_lane *lane, const struct relay_batch *batches, size_t n);

// relay_compacted.c: on a compacted topic, marks the rows of `hint` that a later record of their
// key has replaced. `range` is that of the scan that did not find them.
struct relay_seen;
enum turn shard_mark_replaced(struct relay_lane *lane, struct shard *s,
                              const struct relay_identity *hint, const struct broker_range *range,
                              struct relay_seen *rows);

// relay_message.c: what is published.
struct broker_message relay_message_of(struct relay_lane *lane, const struct shard *s,
                                       const struct ledger_event *row);
struct broker_message relay_identity_of(struct relay_lane *lane, const struct relay_batch *b);
bool relay_identity_has_letters(const struct broker_record *identity);
// Events whose body the broker refused, until their batch is out.
bool shard_omits(const struct shard *s, int64_t seq);
void shard_omit(struct shard *s, int64_t seq);
// After a refusal. A route's message becomes a dead letter, which then loses its value, and at last
// its key and headers. False: nothing is left to omit.
bool shard_omit_more(const struct relay_lane *lane, struct shard *s, int64_t seq);
// Counts a refusal of a row that was sent alone. False while it may be due to damage in transit.
bool shard_refusal_lasts(struct shard *s, int64_t seq, enum broker_cause cause);
void shard_forget_omitted(struct shard *s);

// relay_ends.c: has Kafka ended the transactions that it says to have ended?
// Before rows are deleted that were published: leaves TURN_WORKED where all of the batch has ended.
void batches_await_ends(struct relay_lane *lane, struct relay_batch *batches, size_t n);
// At a start, after the shard's transactional id was taken over: TURN_WORKED when nothing of its
// earlier transactions is open in the result topic. `undeleted`: a batch is committed whose rows
// are there, and may lose events by this; *ret_doubted is set then, and the database knows it.
enum turn shard_settle(struct relay_lane *lane, struct shard *s, bool undeleted, bool *ret_doubted);
// Whether what hides the end of that partition of the result topic has been there for longer than
// any transaction may last.
bool lane_outlasted(struct relay_lane *lane, struct shard *s, int32_t partition, int64_t from);
void shard_forget_settling(struct shard *s);

// relay_batch.c: the batches of a round, each with rows to publish; sets what did not come to
// TURN_WORKED.
void batches_publish(struct relay_lane *lane, struct relay_batch *batches, size_t n);
// Nobody knows what Kafka has of the last transaction: the start procedure finds out.
enum turn shard_unclear(struct relay_lane *lane, struct shard *s, const char *step,
                        enum broker_result result, const struct broker_error *error);

// relay_plain.c: the same for relay.mode = at_least_once. Leaves the delivered rows in each batch.
void batches_publish_plainly(struct relay_lane *lane, struct relay_batch *batches, size_t n);

// Deletes the published rows that wait for delete_due_us, as the lane ends.
void lane_delete_published(struct relay_lane *lane);

// relay_round.c: reads, publishes and deletes the next batch of each of these shards; sets each
// one's turn.
void lane_publish(struct relay_lane *lane, struct relay_batch *batches, size_t n);

// What is in Kafka, to be deleted. At most LEDGER_ROWS_MAX rows in a call.
struct relay_gone {
    struct shard *shard;
    struct db_int batch; // NULL: what a recovery found
    const int64_t *seqs;
    const struct uuid *event_ids;
    size_t n;
    enum turn turn; // only TURN_WORKED is deleted; after it the same, TURN_LOST or TURN_RESTART
    bool done;      // else TURN_LATER: somebody has locked a row, nothing of the shard was deleted
};
// Asks until it is answered, or the pod stops.
void shards_delete(struct relay_lane *lane, struct relay_gone *gone, size_t n);

// relay_seen.c: the rows of a shard, to be found again in the result topic.
struct relay_seen *relay_seen_new(void);
void relay_seen_free(struct relay_seen *seen);
void relay_seen_add(struct relay_seen *seen, int64_t seq, struct uuid event_id);
void relay_seen_mark(struct relay_seen *seen, struct uuid event_id); // it is in Kafka
// The row's sequence; 0 if there is no such row.
int64_t relay_seen_seq(const struct relay_seen *seen, struct uuid event_id);
bool relay_seen_lacks(const struct relay_seen *seen, struct uuid event_id); // a row, not marked
size_t relay_seen_count(const struct relay_seen *seen);
// The next up to max marked rows from *at on; advances *at. 0: no more.
size_t relay_seen_marked(const struct relay_seen *seen, size_t *at, size_t max, int64_t *ret_seqs,
                         struct uuid *ret_event_ids);

// Compares a restarted server with Kafka, and closes the gate if writes were lost. `identity` (may
// be NULL) is the shard's last one, published at the Unix time identity_ms.
enum turn shard_compare(struct relay_lane *lane, struct shard *s,
                        const struct relay_identity *identity, int64_t identity_ms);

#endif
