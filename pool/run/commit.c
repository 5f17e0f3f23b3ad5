/* commit: the thread of a lane. It waits for one request, then takes all that have come, and does
 * not go on to a next step of any of them before the database has said what became of this one. */
#include "pool/run/commit_int.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/aside.h"
#include "base/clock.h"
#include "base/gather.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/queue.h"
#include "base/stop_point.h"
#include "fence/calls/builds.h"
#include "fence/prefilter.h"
#include "pool/run/calls_int.h"

#define GROUP_GAP_US CLOCK_MS /* a longer pause between two requests ends a group */
#define GROUP_WAIT_US (4 * CLOCK_MS)
#define RELEASE_TRIES 3

struct commit_lane {
    const char *name;
    struct fence *fence;
    struct prefilter *prefilter;
    struct queue *queue;
    struct fence_limits limits;
    struct commit_request **pending; /* taken from the queue and not yet answered, in order */
    size_t pending_n;
    size_t expected; /* likely size of the next batch, for wait_for_group() */
    struct aside aside;  /* what the schema does not let pass */
    struct arena *arena; /* of the statement under way */
    struct arena *names; /* of the batch under way */
    enum outcome told;   /* why it waits, as logged; OK: it does not */
    atomic_bool hurry, connected;
    pthread_t thread;
};

/* ---- answers ---- */

static struct span keep(struct commit_request *r, struct span s)
{
    return arena_dup(r->arena, s);
}

static struct db_texts keep_all(struct commit_request *r, struct db_texts texts)
{
    struct span *copies = texts.n > 0 ? arena_array(r->arena, texts.n, sizeof(*copies)) : NULL;
    for (size_t i = 0; i < texts.n; i++)
        copies[i] = keep(r, texts.v[i]);
    texts.v = copies;
    return texts;
}

static void keep_answer(struct commit_request *r, const struct fence_commit_result *row)
{
    r->outcome = row->outcome;
    r->new_revision = row->revision;
    r->current_epoch = row->current_epoch;
    r->current_owner = keep(r, row->current_owner);
    r->detail = keep(r, row->detail);
    r->woke_reason = keep(r, row->woke_reason);
    r->stored.text = keep(r, row->checkpoint.text);
    r->due = row->due;
    r->followups = row->followups;
    r->code = keep(r, row->code);
    r->live = row->live;
    r->adopted = keep_all(r, row->adopted);
    r->claimed = keep_all(r, row->claimed);
    r->claimed_at = row->claimed_at;
    r->timeline = row->timeline;
}

/* The lease is gone after this: its key in Redis may go. */
static bool ends_lease(const struct commit_request *r)
{
    return outcome_class(r->outcome) == CLASS_DONE && !r->live &&
           (r->give_back || decision_ends_lease(&r->decision));
}

/* Keys first, for `done` may send the hint that brings another pod here. */
static void answer(struct commit_lane *lane, struct commit_request **requests, size_t n)
{
    struct prefilter_key *keys = arena_array(lane->names, n + 1, sizeof(*keys));
    size_t key_n = 0;
    for (size_t i = 0; i < n; i++)
        if (requests[i]->prefiltered && ends_lease(requests[i]))
            keys[key_n++] =
                (struct prefilter_key){requests[i]->run_id, requests[i]->epoch, requests[i]->owner};
    prefilter_drop(lane->prefilter, keys, key_n);
    lane->expected = queue_len(lane->queue);
    for (size_t i = 0; i < n; i++)
        lane->expected += requests[i]->outcome == OUTCOME_OK &&
                          !decision_ends_lease(&requests[i]->decision);
    for (size_t i = 0; i < n; i++) {
        enum metric_id metric = requests[i]->give_back ? METRIC_RELEASE : METRIC_COMMIT;
        metric_add(metric, LABELS(outcome_word(requests[i]->outcome)), 1);
        requests[i]->done(requests[i]);
    }
}

static void answer_all(struct commit_lane *lane, struct commit_request **requests, size_t n,
                       enum outcome o)
{
    for (size_t i = 0; i < n; i++) {
        requests[i]->outcome = o;
        requests[i]->detail = keep(requests[i], span_of(fence_error(lane->fence)));
    }
    answer(lane, requests, n);
}

/* ---- one statement ---- */

static enum outcome write_once(struct commit_lane *lane, struct commit_request **requests, size_t n)
{
    struct fence_commit_batch batch;
    struct fence_commit_result *rows;
    commit_build(requests, n, lane->arena, &batch);
    int64_t start_us = clock_mono_us();
    enum outcome o = fence_commit(lane->fence, &batch, lane->arena, &rows);
    metric_observe(METRIC_COMMIT_BATCH_SECONDS, NO_LABELS,
                   (double)(clock_mono_us() - start_us) / (double)CLOCK_SECOND);
    metric_observe(METRIC_COMMIT_BATCH_ITEMS, NO_LABELS, (double)n);
    for (size_t i = 0; i < n; i++) {
        requests[i]->in_doubt |= outcome_class(o) == CLASS_UNKNOWN;
        if (o == OUTCOME_OK)
            keep_answer(requests[i], &rows[i]);
    }
    return o;
}

static enum outcome release_once(struct commit_lane *lane, struct commit_request **requests,
                                 size_t n)
{
    if (!span_is_null(requests[0]->divergence))
        return builds_give_back_run(lane->fence, requests[0]->divergence, lane->arena,
                                    &requests[0]->outcome);
    struct fence_lease *leases = arena_array(lane->arena, n, sizeof(*leases));
    struct fence_release_result *rows;
    for (size_t i = 0; i < n; i++)
        leases[i] =
            (struct fence_lease){requests[i]->run_id, requests[i]->owner, requests[i]->epoch};
    enum outcome o = fence_release(lane->fence, leases, n, true, lane->arena, &rows);
    for (size_t i = 0; o == OUTCOME_OK && i < n; i++) {
        requests[i]->outcome = rows[i].outcome;
        requests[i]->current_epoch = rows[i].current_epoch;
        requests[i]->due = rows[i].due;
    }
    return o;
}

/* What the batch's outcome asks for. */
enum next { ANSWERED, AGAIN, SPLIT };

static enum next next_after(const struct commit_lane *lane, enum outcome o)
{
    if (o == OUTCOME_OK)
        return ANSWERED;
    if (fence_may_be_one(lane->fence, o))
        return SPLIT;
    switch (outcome_class(o)) {
    case CLASS_RETRY:
    case CLASS_UNKNOWN:
        return AGAIN;
    case CLASS_DONE:
    case CLASS_REFUSED:
        return SPLIT;
    case CLASS_BUG:
        /* without a right, or in another database, nothing goes until that is mended */
        return o == OUTCOME_DB_REFUSED || o == OUTCOME_OTHER_SYSTEM ? AGAIN : SPLIT;
    }
    return SPLIT;
}

/* False: told to hurry, and the database is away. */
static bool wait_for_database(struct commit_lane *lane, enum outcome o)
{
    atomic_store(&lane->connected, false);
    if (lane->told != o)
        log_event(LOG_WARN, "commit.waits", LOG_TEXT("lane", lane->name), LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(lane->fence)));
    lane->told = o;
    while (!atomic_load(&lane->hurry))
        if (fence_again(lane->fence, CLOCK_SECOND) == OUTCOME_OK)
            return true;
    return false;
}

static void note_answer(struct commit_lane *lane)
{
    atomic_store(&lane->connected, true);
    lane->told = OUTCOME_OK;
}

/* Whoever waits for it waits on; its lease is renewed meanwhile. */
static void set_aside(struct commit_lane *lane, struct commit_request *r, enum outcome o)
{
    if (!r->was_aside && lane->aside.n < ASIDE_NAMED)
        log_event(LOG_WARN, "commit.set_aside", LOG_TEXT("lane", lane->name),
                  LOG_UUID("run_id", r->run_id), LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(lane->fence)));
    r->was_aside = true;
    aside_add(&lane->aside, r);
}

/* Only this pod knows that it never sent these calls. If it cannot say so, they become unknown. */
static void release_ungranted(struct commit_lane *lane, const struct commit_request *r)
{
    /* A row that stays locked must not stop the lane for good. */
    for (int refusals = 0; refusals < RELEASE_TRIES;) {
        enum outcome o = calls_release_ungranted(lane->fence, r);
        refusals += next_after(lane, o) == SPLIT;
        if (o == OUTCOME_OK || !wait_for_database(lane, o))
            return;
    }
}

/* Offers these requests until each has its answer or is set aside. After an unknown outcome the
 * very same statement is offered again: its commit_ids let the database tell whose write it was. A
 * poisonous item is found by halves. */
static void offer(struct commit_lane *lane, struct commit_request **requests, size_t n)
{
    bool release = requests[0]->give_back;
    for (;;) {
        arena_reset(lane->arena);
        STOP_POINT("commit.before_write");
        enum outcome o = release ? release_once(lane, requests, n) : write_once(lane, requests, n);
        STOP_POINT("commit.after_write");
        switch (next_after(lane, o)) {
        case ANSWERED:
            for (size_t i = 0; i < n; i++)
                if (requests[i]->in_doubt)
                    release_ungranted(lane, requests[i]);
            note_answer(lane);
            for (size_t i = 0; i < n; i++)
                if (requests[i]->was_aside)
                    aside_worked(&lane->aside);
            answer(lane, requests, n);
            return;
        case AGAIN:
            if (wait_for_database(lane, o))
                continue;
            answer_all(lane, requests, n, o);
            return;
        case SPLIT:
            note_answer(lane);
            if (n == 1 && (o == OUTCOME_DB_DRIFT || o == OUTCOME_DB_RETRY) &&
                !atomic_load(&lane->hurry)) {
                set_aside(lane, requests[0], o);
                return;
            }
            if (n == 1) {
                answer_all(lane, requests, 1, o);
                return;
            }
            for (struct fence_part part = {0}; fence_split(o, n, &part);)
                offer(lane, requests + part.at, part.n);
            return;
        }
    }
}

/* Releases and writes are statements of their own. Sorted before either is offered: an answered
 * request is gone. */
static void offer_picked(struct commit_lane *lane, size_t n)
{
    struct commit_request **writes = arena_array(lane->names, n, sizeof(*writes));
    struct commit_request **releases = arena_array(lane->names, n, sizeof(*releases));
    size_t write_n = 0, release_n = 0;
    for (size_t i = 0; i < n; i++) {
        struct commit_request *r = lane->pending[i];
        if (!span_is_null(r->divergence))
            offer(lane, &r, 1);
        else if (r->give_back)
            releases[release_n++] = r;
        else
            writes[write_n++] = r;
    }
    if (write_n > 0)
        offer(lane, writes, write_n);
    if (release_n > 0)
        offer(lane, releases, release_n);
}

static void collect(struct commit_lane *lane)
{
    size_t room = lane->limits.items - lane->pending_n;
    void *taken[1024];
    if (room > COUNT_OF(taken))
        room = COUNT_OF(taken);
    if (atomic_load(&lane->hurry))
        aside_worked(&lane->aside);
    /* by themselves: they may fail again */
    size_t n = lane->pending_n == 0 ? aside_due(&lane->aside, taken, room) : 0;
    /* an idle lane without its database looks for it by itself, so that the pod is ready again */
    int64_t idle_us = atomic_load(&lane->connected) && lane->aside.n > 0
                          ? aside_timeout_us(&lane->aside)
                          : CLOCK_SECOND;
    int64_t timeout_us = lane->pending_n + n > 0 ? 0 : idle_us;
    if (n == 0 && room > 0) {
        n = queue_pop_many(lane->queue, taken, room, timeout_us);
        n = gather_followers(lane->queue, taken, n, room);
    }
    for (size_t i = 0; i < n; i++)
        lane->pending[lane->pending_n++] = taken[i];
    if (n == 0 && timeout_us > 0 && lane->aside.n > 0 && queue_is_closed(lane->queue))
        (void)!fence_again(lane->fence, aside_timeout_us(&lane->aside));
}

/* Handlers that were waiting for a checkpoint often send the next one at once. Without this pause
 * they split into two alternating batches, and a statement costs as much as ten items. */
static void wait_for_group(struct commit_lane *lane, size_t expected)
{
    int64_t deadline_us = clock_deadline_us(GROUP_WAIT_US);
    while (lane->pending_n < expected && lane->pending_n < lane->limits.items) {
        int64_t left_us = deadline_us - clock_mono_us();
        left_us = left_us < GROUP_GAP_US ? left_us : GROUP_GAP_US;
        struct commit_request *r = left_us > 0 ? queue_pop(lane->queue, left_us) : NULL;
        if (r == NULL)
            return;
        lane->pending[lane->pending_n++] = r;
    }
}

static void *run_lane(void *arg)
{
    struct commit_lane *lane = arg;
    fence_time_calls(lane->fence);
    atomic_store(&lane->connected, fence_connect(lane->fence, CLOCK_SECOND) == OUTCOME_OK);
    for (;;) {
        collect(lane);
        if (lane->pending_n == 0) {
            if (lane->aside.n == 0 && queue_is_closed(lane->queue))
                return NULL;
            /* The pod must not take runs on the strength of a connection that has closed. */
            atomic_store(&lane->connected, fence_keep_connected(lane->fence) == OUTCOME_OK);
            continue;
        }
        if (!lane->pending[0]->was_aside)
            wait_for_group(lane, lane->pending[0]->followers + 1);
        arena_reset(lane->names);
        size_t picked = commit_pick(lane->pending, lane->pending_n, &lane->limits, lane->names);
        lane->expected = 0;
        offer_picked(lane, picked);
        gather_note_write(fence_take_execution_us(lane->fence), clock_mono_us());
        lane->pending_n -= picked;
        memmove(lane->pending, lane->pending + picked,
                lane->pending_n * sizeof(struct commit_request *));
        if (lane->aside.n == 0)
            wait_for_group(lane, lane->expected);
    }
}

/* ---- life ---- */

static void free_lane(struct commit_lane *lane)
{
    fence_close(lane->fence);
    prefilter_close(lane->prefilter);
    queue_free(lane->queue);
    aside_free(&lane->aside);
    arena_free(lane->arena);
    arena_free(lane->names);
    free(lane->pending);
    free(lane);
}

enum outcome commit_open(const struct config *cfg, const char *name, struct commit_lane **ret)
{
    struct commit_lane *lane = memory_new(1, sizeof(*lane));
    lane->name = name;
    lane->limits = (struct fence_limits){(size_t)cfg->pool.batch, FENCE_STATEMENT_BYTES};
    lane->queue = queue_new((size_t)cfg->pool.max_running);
    lane->pending = memory_new(lane->limits.items, sizeof(struct commit_request *));
    lane->arena = arena_new();
    lane->names = arena_new();
    enum outcome o = fence_open_essential(cfg, name, 0, &lane->fence);
    if (o == OUTCOME_OK)
        o = prefilter_open(cfg, &lane->prefilter);
    if (o == OUTCOME_OK && !thread_start(&lane->thread, name, run_lane, lane))
        o = OUTCOME_DB_BUG;
    if (o != OUTCOME_OK) {
        free_lane(lane);
        return o;
    }
    *ret = lane;
    return o;
}

void commit_push(struct commit_lane *lane, struct commit_request *request)
{
    /* each session has at most one request under way: their number is bounded by pool.max_running
     */
    CHECK(queue_force_push(lane->queue, request));
}

bool commit_connected(struct commit_lane *lane)
{
    return atomic_load(&lane->connected);
}

size_t commit_waiting(struct commit_lane *lane)
{
    return queue_len(lane->queue);
}

void commit_hurry(struct commit_lane *lane)
{
    atomic_store(&lane->hurry, true);
    fence_interrupt(lane->fence);
}

void commit_close(struct commit_lane *lane)
{
    if (lane == NULL)
        return;
    queue_close(lane->queue);
    thread_join(lane->thread);
    free_lane(lane);
}
