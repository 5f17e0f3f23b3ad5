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

static void *serve(void *argument)
{
    struct runner *r = argument;
    for (struct session *s; (s = queue_pop(r->sessions, CLOCK_FOREVER)) != NULL;) {
        if (runner_may_start(s))
            r->run(r->opaque, s);
        lock_take(&r->lock);
        r->steps--;
        lock_drop(&r->lock);
        step_push(s->pool, s);
    }
    return NULL;
}

void runner_open(struct runner *r, size_t max_threads)
{
    r->sessions = queue_new(max_threads);
    lock_init(&r->lock);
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
    CHECK(queue_force_push(r->sessions, s));
    return true;
}

void runner_push(struct runner *r, struct session *s)
{
    if (!enqueue(r, s))
        runner_refuse(s);
}

void runner_close(struct runner *r)
{
    if (r->sessions == NULL)
        return;
    queue_close(r->sessions);
    for (size_t i = 0; i < r->thread_n; i++)
        thread_join(r->threads[i]);
    queue_free(r->sessions);
    lock_destroy(&r->lock);
    free(r->threads);
}
