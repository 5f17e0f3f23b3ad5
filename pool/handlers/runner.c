#include "pool/handlers/runner_int.h"

#include <stdlib.h>

#include "base/log.h"
#include "base/memory.h"

bool runner_may_start(const struct session *s)
{
    const struct pool *p = s->pool;
    return session_stopped(s) == SESSION_GOES && session_is_valid(s) && !atomic_load(&p->stopping);
}

bool runner_must_stop(const struct session *s)
{
    return session_stopped(s) > SESSION_DOUBT || !session_is_valid(s);
}

void runner_set_decision(struct session *s, struct span decision)
{
    s->answer = arena_dup(session_step(s), decision);
    s->phase = SESSION_ANSWERED;
}

void runner_set_unavailable(struct session *s, int64_t skip_us, struct span why)
{
    struct pool *p = s->pool;
    if (left_add(p->left, s->run_id, skip_us, why))
        log_event(LOG_ERROR, "handler.cannot_start", LOG_TEXT("handler", s->config->name),
                  LOG_UUID("run_id", s->run_id), LOG_SPAN("detail", why));
    s->phase = SESSION_REPEAT;
}

void runner_refuse(struct session *s)
{
    runner_set_unavailable(s, CLOCK_SECOND,
                           SPAN_LIT("cannot create a thread; lower processes or threads"));
    step_push(s->pool, s);
}

/* Both need the lock. */
static void put_last(struct runner *r, struct session *s)
{
    s->queued = NULL;
    *(r->first != NULL ? &r->last->queued : &r->first) = s;
    r->last = s;
}

static struct session *take_first(struct runner *r)
{
    struct session *s = r->first;
    r->first = s->queued;
    s->queued = NULL;
    return s;
}

/* NULL once the runner is closed and empty. */
static struct session *await_session(struct runner *r)
{
    LOCK_SCOPE(&r->lock);
    while (r->first == NULL && !r->closed)
        (void)condition_wait_until(&r->changed, &r->lock, CLOCK_FOREVER);
    return r->first != NULL ? take_first(r) : NULL;
}

static void *serve(void *argument)
{
    struct runner *r = argument;
    for (struct session *s; (s = await_session(r)) != NULL;) {
        if (runner_may_start(s)) {
            int64_t began_us = clock_mono_us();
            r->run(r->opaque, s);
            s->handler_us = clock_mono_us() - began_us + 1;
        }
        lock_take(&r->lock);
        r->steps--;
        lock_drop(&r->lock);
        step_push(s->pool, s);
    }
    return NULL;
}

void runner_open(struct runner *r, size_t max_threads)
{
    lock_init(&r->lock);
    condition_init(&r->changed);
    r->threads = memory_new(max_threads, sizeof(*r->threads));
    r->max_threads = max_threads;
}

static bool enqueue(struct runner *r, struct session *s)
{
    LOCK_SCOPE(&r->lock);
    if (r->steps >= r->thread_n && r->thread_n < r->max_threads &&
        thread_start(&r->threads[r->thread_n], "plugin", serve, r))
        r->thread_n++;
    if (r->thread_n == 0)
        return false;
    r->steps++;
    put_last(r, s);
    condition_signal(&r->changed);
    return true;
}

void runner_push(struct runner *r, struct session *s)
{
    if (!enqueue(r, s))
        runner_refuse(s);
}

void runner_release_delayed(struct runner *r)
{
    int64_t now_us = clock_mono_us();
    LOCK_SCOPE(&r->lock);
    struct session *next = r->first;
    r->first = NULL;
    for (struct session *s; (s = next) != NULL;) {
        next = s->queued;
        if (now_us < capacity_prefetch_deadline_us(s)) {
            put_last(r, s);
            continue;
        }
        r->steps--;
        s->queued = NULL;
        s->phase = SESSION_REPEAT;
        step_push(s->pool, s);
    }
}

void runner_close(struct runner *r)
{
    if (r->threads == NULL)
        return;
    lock_take(&r->lock);
    r->closed = true;
    condition_broadcast(&r->changed);
    lock_drop(&r->lock);
    for (size_t i = 0; i < r->thread_n; i++)
        thread_join(r->threads[i]);
    condition_destroy(&r->changed);
    lock_destroy(&r->lock);
    free(r->threads);
}
