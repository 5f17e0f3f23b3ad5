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

static void *serve(void *argument)
{
    struct runner *r = argument;
    for (struct session *s; (s = queue_pop(r->sessions, CLOCK_FOREVER)) != NULL;) {
        if (runner_may_start(s))
            r->run(r->opaque, s);
        step_push(s->pool, s);
    }
    return NULL;
}

bool runner_open(struct runner *r, const char *thread_name, size_t threads)
{
    r->sessions = queue_new(threads);
    r->threads = memory_new(threads, sizeof(*r->threads));
    for (; r->thread_n < threads; r->thread_n++) {
        if (!thread_start(&r->threads[r->thread_n], thread_name, serve, r)) {
            log_event(LOG_ERROR, "handler.cannot_start",
                      LOG_TEXT("detail", "cannot create a thread; lower processes or threads"));
            return false;
        }
    }
    return true;
}

void runner_push(struct runner *r, struct session *s)
{
    CHECK(queue_force_push(r->sessions, s));
}

void runner_close(struct runner *r)
{
    if (r->sessions == NULL)
        return;
    queue_close(r->sessions);
    for (size_t i = 0; i < r->thread_n; i++)
        thread_join(r->threads[i]);
    queue_free(r->sessions);
    free(r->threads);
}
