// The queue of stream records, and the thread that sends them to Redis.
#include "fence/streams/writer.h"

#include <inttypes.h>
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
    // Redis serves every reader between two batches, so small ones would starve the writer. Much
    // larger ones would block Redis for too long; the pre-filter also uses it.
    BATCH_RECORDS = 1024,
    RECORD_ARGUMENTS = 8,
    HEAD_ARGUMENTS = 7,
    SHORTEST_LINGER_MS = 4,
    LONGEST_LINGER_MS = 25,
    RECORDS_PER_LINGER_MS = 8,
    RETRY_MS = 250,
};

struct queued {
    struct stream_record record;
    size_t size;
    char bytes[];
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
} writer;

static const char *const op_words[] = {
    [STREAM_CHUNK] = "chunk",   [STREAM_DONE] = "done",         [STREAM_RESET] = "reset",
    [STREAM_RESUME] = "resume", [STREAM_TAKEOVER] = "takeover", [STREAM_COMMIT] = "commit",
    [STREAM_LOG] = "log"};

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
    const char *parts[HEAD_ARGUMENTS + BATCH_RECORDS * RECORD_ARGUMENTS];
    size_t sizes[HEAD_ARGUMENTS + BATCH_RECORDS * RECORD_ARGUMENTS];
};

static void add(struct command *c, struct span part)
{
    c->parts[c->n] = part.p;
    c->sizes[c->n++] = part.n;
}

static void add_number(struct command *c, int64_t number)
{
    add(c, span_of(arena_printf(c->arena, "%" PRId64, number)));
}

static void add_record(struct command *c, const struct stream_record *r)
{
    struct span data = r->data;
    if (r->op == STREAM_CHUNK || r->op == STREAM_LOG) {
        data = span_of(arena_printf(c->arena, "[%.*s]", SPAN_ARG(data)));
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
    add(c, data);
}

static bool load_script(void)
{
    redis_append(&writer.link, "SCRIPT LOAD %s%s", stream_script_functions, stream_script_body);
    redisReply *reply = redis_reply(&writer.link);
    if (reply != NULL && reply->type == REDIS_REPLY_STRING && reply->len == sizeof writer.sha - 1)
        memcpy(writer.sha, reply->str, sizeof writer.sha);
    return redis_reply_ok(&writer.link, reply) && writer.sha[0] != '\0';
}

// Returns the outcome for the metric, or NULL if the batch should be sent again.
static const char *send_batch(void *const *batch, size_t n)
{
    if ((writer.link.redis == NULL && !redis_connect(&writer.link)) ||
        (writer.sha[0] == '\0' && !load_script()))
        return NULL;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct command c = {.arena = arena};
    add(&c, SPAN_LIT("EVALSHA"));
    add(&c, span_of(writer.sha));
    add(&c, SPAN_LIT("0"));
    add(&c, span_of(writer.cfg->redis.prefix));
    add_number(&c, writer.cfg->stream.keep_ms);
    add_number(&c, writer.cfg->stream.run_bytes);
    add_number(&c, writer.cfg->stream.total_bytes);
    for (size_t i = 0; i < n; i++)
        add_record(&c, &((const struct queued *)batch[i])->record);
    redis_append_argv(&writer.link, c.n, c.parts, c.sizes);
    redisReply *reply = redis_reply(&writer.link);
    // Other errors, such as OOM and WRONGTYPE, could block the queue for ever.
    bool again = reply == NULL ||
                 (reply->type == REDIS_REPLY_ERROR && (strstr(reply->str, "NOSCRIPT") != NULL ||
                                                       strstr(reply->str, "READONLY") != NULL ||
                                                       strstr(reply->str, "LOADING") != NULL));
    bool ok = redis_reply_ok(&writer.link, reply);
    return again ? NULL : ok ? "written" : "dropped";
}

static void *run(void *unused)
{
    (void)unused;
    void *batch[BATCH_RECORDS];
    bool given_up = false;
    for (size_t n; (n = queue_pop_many(writer.queue, batch, BATCH_RECORDS, CLOCK_FOREVER)) > 0;) {
        const char *outcome = NULL;
        for (int failures = 0; !given_up && (outcome = send_batch(batch, n)) == NULL; failures++) {
            redis_fail(&writer.link);
            writer.sha[0] = '\0';
            given_up = queue_is_closed(writer.queue);
            if (failures > 0 && !given_up) // the first may be a connection that was idle too long
                poll(NULL, 0, RETRY_MS);
        }
        for (size_t i = 0; i < n; i++)
            release(batch[i], outcome != NULL ? outcome : "dropped");
        // The busier the pod, the more chunks a reader gets for one request.
        size_t linger_ms = SHORTEST_LINGER_MS + n / RECORDS_PER_LINGER_MS;
        if (n < BATCH_RECORDS)
            poll(NULL, 0, linger_ms < LONGEST_LINGER_MS ? (int)linger_ms : LONGEST_LINGER_MS);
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
