/* exec: the one thread that serves all children, and the steps that wait for one. */
#include "pool/handlers/exec_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "pool/handlers/exec_child_int.h"
#include "pool/handlers/handler_int.h"

/* A handler that cannot be started is not tried at every step. */
#define SPAWN_PAUSE_US CLOCK_SECOND
#define CHILD_GRACE_US (500 * CLOCK_MS)
#define LOOK_US (100 * CLOCK_MS)
/* A handler gets slots for a moment at each new try, and none is made while no run waits. */
#define FAILING_US (30 * CLOCK_SECOND)

struct waiting {
    struct session *first, *last;
    size_t n;
};

struct exec_handler {
    const struct config_handler *config;
    struct exec_child *children;
    size_t n;
    struct waiting waiting; /* sessions for which no child is free */
    int64_t spawn_us;       /* not before */
    bool lost;              /* all its processes are: it serves nobody */
    atomic_size_t slots;    /* processes that run or may be started */
    _Atomic int64_t failing_until_us;
};

struct exec {
    struct pool *pool;
    struct supervisor supervisor;
    struct exec_handler *handlers;
    size_t handler_n;
    struct exec_child *children; /* of all handlers, behind each other */
    size_t child_n;
    struct arena *scratch;
};

static void put(struct waiting *w, struct session *s)
{
    s->queued = NULL;
    if (w->first == NULL)
        w->first = s;
    else
        w->last->queued = s;
    w->last = s;
    w->n++;
}

static struct session *get(struct waiting *w)
{
    struct session *s = w->first;
    if (s == NULL)
        return NULL;
    w->first = s->queued;
    s->queued = NULL;
    w->n--;
    return s;
}

/* ---- the thread ---- */

static struct exec_handler *handler_of(struct exec *e, const struct session *s)
{
    for (size_t i = 0; i < e->handler_n; i++)
        if (e->handlers[i].config == s->config)
            return &e->handlers[i];
    return NULL;
}

static void enqueue(void *argument)
{
    struct session *s = argument;
    struct exec_handler *h = handler_of(((struct pool *)s->pool)->exec, s);
    CHECK(h != NULL); /* only runs of handlers that this pod serves are acquired */
    if (s->handler_us > 0 && h->waiting.first != NULL) { /* it had a slot: keep its turn */
        s->queued = h->waiting.first;
        h->waiting.first = s;
        h->waiting.n++;
    } else {
        put(&h->waiting, s);
    }
}

static void resume(void *session)
{
    child_saved(((struct session *)session)->child);
}

static struct exec_child *free_child(struct exec_handler *h)
{
    struct exec_child *cold = NULL;
    for (size_t i = 0; i < h->n; i++) {
        struct exec_child *c = &h->children[i];
        if (!child_is_free(c))
            continue;
        if (child_is_running(c))
            return c;
        cold = c;
    }
    return cold;
}

/* Gives waiting sessions to free children, in order. */
static void assign(struct exec *e, struct exec_handler *h)
{
    struct exec_child *c;
    while (h->waiting.first != NULL && (c = free_child(h)) != NULL) {
        if (!child_is_running(c) && clock_mono_us() < h->spawn_us)
            return;
        struct span why;
        arena_reset(e->scratch);
        struct session *s = get(&h->waiting);
        if (session_stopped(s) != SESSION_GOES || !session_is_valid(s)) {
            step_push(e->pool, s); /* a worker knows what to do about it */
        } else if (child_ready(c, e->scratch, &why)) {
            child_begin(c, s);
        } else {
            h->spawn_us = clock_deadline_us(SPAWN_PAUSE_US);
            child_cannot_start(s, why);
        }
    }
}

/* A process is no slot if it survives being killed, or while starting processes is paused. */
static void count_slots(struct exec *e, struct exec_handler *h, int64_t now_us)
{
    size_t lost = 0, running = 0;
    bool works = false;
    for (size_t i = 0; i < h->n; i++) {
        struct exec_child *c = &h->children[i];
        lost += c->process.stuck ? 1 : 0;
        running += child_is_running(c) ? 1 : 0;
        works |= child_is_running(c) && !c->process.stuck && c->steps > 0;
        if (c->failed_to_start)
            h->spawn_us = now_us + SPAWN_PAUSE_US;
        c->failed_to_start = false;
    }
    h->lost = lost == h->n;
    size_t slots = now_us < h->spawn_us ? running : h->n - lost;
    if (slots == 0 || works)
        atomic_store(&h->failing_until_us, works ? 0 : now_us + FAILING_US);
    if (atomic_exchange(&h->slots, slots) < slots)
        hints_wake(e->pool->hints);
    metric_set(METRIC_CHILDREN_LOST, LABELS(h->config->name), (double)lost);
}

bool exec_ready(const struct pool *p, struct text *why)
{
    bool ready = true;
    for (size_t i = 0; p->exec != NULL && i < p->exec->handler_n; i++) {
        const struct exec_handler *h = &p->exec->handlers[i];
        if (clock_mono_us() >= atomic_load(&h->failing_until_us))
            continue;
        ready = false;
        if (why != NULL)
            text_addf(why, "handler %s has no process: see handler.cannot_start in the log\n",
                      h->config->name);
    }
    return ready;
}

static size_t exec_slots(const struct pool *p, const struct config_handler *config)
{
    for (size_t i = 0; i < p->exec->handler_n; i++)
        if (p->exec->handlers[i].config == config)
            return atomic_load(&p->exec->handlers[i].slots);
    return 0;
}

/* Sessions that wait here and may not go on, or all of them when the pod stops or no process is
 * left for them, go back to the workers. So do prefetched ones that have waited too long. */
static void weed(struct exec *e, struct exec_handler *h, int64_t now_us)
{
    struct waiting all = h->waiting;
    h->waiting = (struct waiting){NULL, NULL, 0};
    struct session *s;
    while ((s = get(&all)) != NULL)
        if (session_stopped(s) != SESSION_GOES || atomic_load(&e->pool->stopping)) {
            step_push(e->pool, s);
        } else if (h->lost || now_us >= capacity_prefetch_deadline_us(s)) {
            s->phase = SESSION_REPEAT; /* by another pod */
            step_push(e->pool, s);
        } else {
            put(&h->waiting, s);
        }
}

static int64_t turn(void *arg)
{
    struct exec *e = arg;
    int64_t now_us = clock_mono_us(), next_us = CLOCK_FOREVER;
    size_t waiting = 0;
    for (struct exec_handler *h = e->handlers; h < e->handlers + e->handler_n; h++) {
        count_slots(e, h, now_us);
        weed(e, h, now_us);
        assign(e, h);
        waiting += h->waiting.n;
        if (h->waiting.n > 0 || atomic_load(&h->slots) < h->n)
            next_us = now_us + LOOK_US;
    }
    for (size_t i = 0; i < e->child_n; i++) {
        int64_t due_us = child_look(&e->children[i]);
        next_us = due_us < next_us ? due_us : next_us;
    }
    metric_set(METRIC_QUEUE_LENGTH, LABELS("exec"), (double)waiting);
    return next_us;
}

/* ---- from other threads ---- */

static void exec_nudge(struct pool *p)
{
    if (p->exec != NULL)
        supervisor_wake(&p->exec->supervisor);
}

static void exec_start(struct pool *p, struct session *s)
{
    supervisor_post(&p->exec->supervisor, enqueue, s);
}

void exec_saved(struct exec *e, struct session *s)
{
    supervisor_post(&e->supervisor, resume, s);
}

/* ---- life ---- */

static void make_children(struct exec *e, const struct config *cfg)
{
    e->handlers = memory_new(cfg->n_handlers + 1, sizeof(*e->handlers));
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (cfg->handlers[i].kind == HANDLER_EXEC) {
            e->handlers[e->handler_n++] = (struct exec_handler){
                .config = &cfg->handlers[i], .n = (size_t)cfg->handlers[i].processes};
            e->child_n += (size_t)cfg->handlers[i].processes;
        }
    e->children = memory_new(e->child_n + 1, sizeof(*e->children));
    size_t at = 0;
    for (size_t i = 0; i < e->handler_n; i++) {
        struct exec_handler *h = &e->handlers[i];
        atomic_init(&h->slots, h->n);
        h->children = e->children + at;
        for (size_t k = 0; k < h->n; k++, at++)
            child_init(&e->children[at], e->pool, h->config, &e->supervisor);
    }
}

static enum outcome exec_open(struct pool *p)
{
    struct exec *e = p->exec = memory_new(1, sizeof(*e));
    e->pool = p;
    e->scratch = arena_new();
    supervisor_init(&e->supervisor);
    make_children(e, p->cfg);
    return supervisor_start(&e->supervisor, "exec", turn, e) ? OUTCOME_OK : OUTCOME_DB_BUG;
}

static void exec_close(struct pool *p)
{
    struct exec *e = p->exec;
    if (e == NULL)
        return;
    supervisor_close(&e->supervisor, 0, CHILD_GRACE_US);
    for (size_t i = 0; i < e->child_n; i++)
        child_fini(&e->children[i]);
    arena_free(e->scratch);
    free(e->handlers);
    free(e->children);
    free(e);
}

const struct handler_kind exec_handler_kind = {
    .open = exec_open,
    .slots = exec_slots,
    .start = exec_start,
    .nudge = exec_nudge,
    .close = exec_close,
};
