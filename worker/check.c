#include "worker/check.h"

#include "base/clock.h"
#include "base/queue.h"

#define REPLY_US (60 * CLOCK_SECOND)

struct batch {
    struct workers *all;
    struct arena *arena; /* only callbacks use it while the caller waits */
    struct queue *finished;
    int64_t deadline_us;
};

struct check_call {
    struct worker_call call; /* first, so that callbacks can cast */
    struct worker_check *check;
    struct batch *batch;
};

static void finish(struct worker_call *call, const char *problem)
{
    struct check_call *c = (struct check_call *)call;
    worker_finish(call);
    c->check->problem = problem;
    CHECK(queue_force_push(c->batch->finished, c));
}

static void begin(struct worker_call *call)
{
    worker_send(call, "check", ((struct check_call *)call)->check->request);
}

static void message(struct worker_call *call, struct span verb, struct span body)
{
    struct check_call *c = (struct check_call *)call;
    if (!span_eq_text(verb, "checked"))
        return;
    c->check->reply = arena_dup(c->batch->arena, body);
    c->batch->deadline_us = clock_deadline_us(REPLY_US);
    finish(call, NULL);
}

static void tick(struct worker_call *call, int64_t now_us)
{
    if (now_us > ((struct check_call *)call)->batch->deadline_us)
        finish(call, "it did not answer within 60 s");
}

static void lost(struct worker_call *call, const struct worker_loss *loss)
{
    finish(call, arena_dup_text(((struct check_call *)call)->batch->arena, span_of(loss->detail)));
}

static void submit(void *argument)
{
    struct check_call *c = argument;
    worker_submit(c->batch->all, &c->call);
}

void workers_check(struct workers *all, struct worker_check *checks, size_t n, struct arena *arena)
{
    static const struct worker_call_ops ops = {begin, message, tick, lost};
    struct batch batch = {all, arena, queue_new(1), clock_deadline_us(REPLY_US)};
    struct check_call *calls = arena_array(arena, n + 1, sizeof(*calls));
    for (size_t i = 0; i < n; i++) {
        struct worker_call call = {
            .ops = &ops, .worker = checks[i].worker, .affinity = (unsigned)i};
        calls[i] = (struct check_call){call, &checks[i], &batch};
        workers_post(all, submit, &calls[i]);
    }
    for (size_t left = n; left > 0;)
        left -= queue_pop(batch.finished, CLOCK_FOREVER) != NULL;
    workers_abort(all, &ops); /* waits for the last callback to return */
    queue_free(batch.finished);
}
