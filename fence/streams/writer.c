// The queue of stream records, and the thread that sends them to Redis.
#include "fence/streams/writer.h"

#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/queue.h"
#include "fence/redis_link_int.h"
#include "fence/streams/layout_int.h"
#include "schemas/protect/seal.h"

enum {
    QUEUE_BYTES = 32 << 20,
    BATCH_RECORDS = 1024, // more would block Redis for too long; the pre-filter also uses it
    RECORD_ARGUMENTS = 9,
    COMMAND_ARGUMENTS = 3999, // serverless caches limit the arguments of a command
    // Each tick sends the next lanes, until it has TICK_RECORDS. A quiet pod thus sends everything
    // at once. A busy one sends each run every LANES ticks, so its chunks share an entry, and Redis
    // and the readers work on one lane while the others fill.
    LANES = 8,
    TICK_MS = 5,
    TICK_RECORDS = 8,
    ENTRY_BYTES = 1024, // of chunks that share an entry
    RETRY_MS = 250,
};

struct queued {
    struct stream_record record;
    struct queued *next; // in its lane
    size_t size, order;  // `order` is its place in the batch
    char bytes[];
};

// The records of some of the runs, oldest first.
struct lane {
    struct queued *first, *last;
};

static struct {
    const struct config *cfg;
    struct queue *queue; // NULL: there is no writer
    atomic_size_t bytes;
    atomic_bool warned;
    pthread_t thread;
    struct redis_link link;
    struct seal *seal;
    char sha[41]; // empty until the script is loaded
    struct lane lanes[LANES];
    size_t turn, waiting; // the lane to send next, and the records in all lanes
} writer;

static const char *const op_words[] = {[STREAM_CHUNK] = "chunk",       [STREAM_DONE] = "done",
                                       [STREAM_RESET] = "reset",       [STREAM_RESUME] = "resume",
                                       [STREAM_TAKEOVER] = "takeover", [STREAM_COMMIT] = "commit",
                                       [STREAM_LOG] = "log",           [STREAM_CLOSE] = "close"};

static void count(enum stream_op op, const char *outcome)
{
    if (op == STREAM_CHUNK || op == STREAM_LOG)
        metric_add(METRIC_STREAM_RECORDS, LABELS(op_words[op], outcome), 1);
}

static void release(struct queued *q, const char *outcome)
{
    count(q->record.op, outcome);
    atomic_fetch_sub(&writer.bytes, q->size);
    free(q);
}

static struct span copy(char *to, struct span from)
{
    return (struct span){from.n > 0 ? memcpy(to, from.p, from.n) : "", from.n};
}

void stream_append(const struct stream_record *record)
{
    size_t size = sizeof(struct queued) + record->step.n + record->data.n;
    size_t limit = record->op == STREAM_LOG ? QUEUE_BYTES / 4 : QUEUE_BYTES;
    if (writer.queue == NULL || atomic_load(&writer.bytes) + size > limit) {
        count(record->op, "dropped");
        if (writer.queue == NULL && record->op == STREAM_CHUNK &&
            !atomic_exchange(&writer.warned, true))
            log_event(LOG_WARN, "stream.unavailable", LOG_UUID("run_id", record->run_id),
                      LOG_TEXT("detail", "chunks are dropped because redis.url is not set"));
        return;
    }
    struct queued *q = memory_new(1, size);
    q->record = *record;
    q->size = size;
    q->record.step = copy(q->bytes, record->step);
    q->record.data = copy(q->bytes + record->step.n, record->data);
    atomic_fetch_add(&writer.bytes, size);
    if (!queue_force_push(writer.queue, q))
        release(q, "dropped");
}

void stream_append_log(struct uuid run_id, struct span event)
{
    stream_append(&(struct stream_record){.op = STREAM_LOG, .run_id = run_id, .data = event});
}

struct command {
    struct arena *arena;
    int n;
    const char *parts[COMMAND_ARGUMENTS];
    size_t sizes[COMMAND_ARGUMENTS];
};

static void add(struct command *c, struct span part)
{
    c->parts[c->n] = part.p;
    c->sizes[c->n++] = part.n;
}

static void add_number(struct command *c, int64_t number)
{
    enum { DIGITS = 19 };
    char *end = (char *)arena_alloc(c->arena, DIGITS) + DIGITS, *first = end;
    do // much faster than printf; no number here is negative
        *--first = (char)('0' + number % 10);
    while ((number /= 10) > 0);
    add(c, (struct span){first, (size_t)(end - first)});
}

static bool is_next_chunk(const struct stream_record *a, const struct stream_record *b)
{
    return a->op == STREAM_CHUNK && b->op == STREAM_CHUNK && uuid_eq(a->run_id, b->run_id) &&
           a->epoch == b->epoch && a->finished == b->finished && a->attempt == b->attempt &&
           a->index + 1 == b->index && span_eq(a->step, b->step);
}

// Adds the first record, with the chunks that can share its entry. Returns their number.
static size_t add_records(struct command *c, struct queued *const *batch, size_t max)
{
    const struct stream_record *r = &batch[0]->record;
    struct span data = r->data;
    size_t n = 1, bytes = data.n + 2;
    while (n < max && is_next_chunk(&batch[n - 1]->record, &batch[n]->record) &&
           bytes + batch[n]->record.data.n < ENTRY_BYTES)
        bytes += batch[n++]->record.data.n + 1;
    if (r->op == STREAM_CHUNK || r->op == STREAM_LOG) {
        char *to = arena_alloc(c->arena, bytes + 1);
        data = (struct span){to, bytes};
        for (size_t i = 0; i < n; i++) {
            *to++ = i == 0 ? '[' : '\n';
            to += copy(to, batch[i]->record.data).n;
        }
        *to = ']';
        if (seal_is_on(writer.seal))
            data = seal_value(writer.seal, data,
                              seal_run_place(r->run_id, op_words[r->op], c->arena), c->arena);
    }
    add(c, span_of(op_words[r->op]));
    add(c, span_of(uuid_format(r->run_id, arena_alloc(c->arena, UUID_TEXT_SIZE))));
    add_number(c, r->epoch);
    add_number(c, r->finished);
    add(c, r->step);
    add_number(c, r->attempt);
    add_number(c, r->index);
    add_number(c, r->index + (r->op == STREAM_CHUNK ? (int64_t)n : 0));
    add(c, data);
    return n;
}

static bool load_script(void)
{
    redis_append(&writer.link, "SCRIPT LOAD %s%s", stream_script_functions, stream_script_body);
    redisReply *reply = redis_reply(&writer.link);
    if (reply != NULL && reply->type == REDIS_REPLY_STRING && reply->len == sizeof writer.sha - 1)
        memcpy(writer.sha, reply->str, sizeof writer.sha);
    return redis_reply_ok(&writer.link, reply) && writer.sha[0] != '\0';
}

// Sends the first *ret_n records, which fit into one command. Returns the outcome for the metric,
// or NULL if they should be sent again.
static const char *send_records(struct queued *const *batch, size_t n, size_t *ret_n)
{
    if ((writer.link.redis == NULL && !redis_connect(&writer.link)) ||
        (writer.sha[0] == '\0' && !load_script()))
        return NULL;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct command c = {.arena = arena};
    add(&c, SPAN_LIT("EVALSHA"));
    add(&c, span_of(writer.sha));
    add(&c, SPAN_LIT("1"));
    add(&c, span_of(arena_printf(arena, "%s" STREAM_SLOT_KEY, writer.link.prefix.p)));
    add(&c, text_span(&writer.link.prefix));
    add_number(&c, writer.cfg->stream.keep_ms);
    add_number(&c, writer.cfg->stream.run_bytes);
    add_number(&c, writer.cfg->stream.total_bytes);
    for (*ret_n = 0; *ret_n < n && c.n + RECORD_ARGUMENTS <= COMMAND_ARGUMENTS;)
        *ret_n += add_records(&c, batch + *ret_n, n - *ret_n);
    redis_append_argv(&writer.link, c.n, c.parts, c.sizes);
    redisReply *reply = redis_reply(&writer.link);
    // Other errors, such as OOM and WRONGTYPE, could block the queue for ever.
    bool again = reply == NULL || redis_is_misrouted(reply) ||
                 (reply->type == REDIS_REPLY_ERROR && (strstr(reply->str, "NOSCRIPT") != NULL ||
                                                       strstr(reply->str, "READONLY") != NULL ||
                                                       strstr(reply->str, "LOADING") != NULL));
    bool ok = redis_reply_ok(&writer.link, reply);
    return again ? NULL : ok ? "written" : "dropped";
}

// Retries until the writer stops, and then sets *given_up. Releases the records.
static void send_batch(struct queued *const *batch, size_t n, bool *given_up)
{
    while (n > 0) {
        const char *outcome = NULL;
        size_t sent = n;
        for (int failures = 0; !*given_up && (outcome = send_records(batch, n, &sent)) == NULL;
             failures++) {
            redis_fail(&writer.link);
            writer.sha[0] = '\0';
            *given_up = queue_is_closed(writer.queue);
            if (failures > 0 && !*given_up) // the first may be a connection that was idle too long
                poll(NULL, 0, RETRY_MS);
        }
        for (; sent > 0; sent--, n--)
            release(*batch++, outcome != NULL ? outcome : "dropped");
    }
}

// Moves the queue into the lanes. Waits if all are empty. False: the writer has stopped.
static bool fill_lanes(void)
{
    void *items[BATCH_RECORDS];
    size_t n;
    do {
        n = queue_pop_many(writer.queue, items, BATCH_RECORDS,
                           writer.waiting > 0 ? 0 : CLOCK_FOREVER);
        for (size_t i = 0; i < n; i++) {
            struct queued *q = items[i];
            struct lane *lane = &writer.lanes[q->record.run_id.b[15] % LANES];
            *(lane->first == NULL ? &lane->first : &lane->last->next) = q;
            lane->last = q;
        }
        writer.waiting += n;
    } while (n == BATCH_RECORDS);
    return writer.waiting > 0;
}

static int by_run(const void *left, const void *right)
{
    const struct queued *a = *(struct queued *const *)left, *b = *(struct queued *const *)right;
    int runs = memcmp(&a->record.run_id, &b->record.run_id, sizeof a->record.run_id);
    return runs != 0 ? runs : (a->order > b->order) - (a->order < b->order);
}

// In the batch, the records of a run are adjacent and keep their order.
static size_t take_batch(struct queued *ret[BATCH_RECORDS])
{
    size_t n = 0;
    while (n < TICK_RECORDS && n < writer.waiting) {
        struct lane *lane = &writer.lanes[writer.turn++ % LANES];
        for (; lane->first != NULL && n < BATCH_RECORDS; lane->first = lane->first->next) {
            lane->first->order = n;
            ret[n++] = lane->first;
        }
    }
    writer.waiting -= n;
    qsort((void *)ret, n, sizeof(struct queued *), by_run);
    return n;
}

static void *run(void *unused)
{
    (void)unused;
    struct queued *batch[BATCH_RECORDS];
    bool given_up = false;
    while (fill_lanes()) {
        int64_t tick_us = clock_deadline_us(TICK_MS * CLOCK_MS);
        size_t n = take_batch(batch);
        send_batch(batch, n, &given_up);
        if (n < BATCH_RECORDS)
            poll(NULL, 0, clock_poll_ms(tick_us));
    }
    return NULL;
}

bool stream_writer_start(const struct config *cfg)
{
    if (!redis_link_init(&writer.link, cfg, STREAM_TIMEOUT_US)) {
        redis_link_free(&writer.link);
        return false;
    }
    writer.cfg = cfg;
    writer.seal = seal_new(cfg);
    writer.queue = queue_new(1);
    CHECK(thread_start(&writer.thread, "streams", run, NULL));
    return true;
}

void stream_writer_stop(void)
{
    if (writer.queue == NULL)
        return;
    queue_close(writer.queue);
    thread_join(writer.thread);
    queue_free(writer.queue);
    writer.queue = NULL;
    seal_free(writer.seal);
    redis_link_free(&writer.link);
}
