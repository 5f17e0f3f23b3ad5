/* exec: the one thread that serves all children, and the steps that wait for one. */
#include "pool/handlers/exec_int.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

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
#define NUDGE_TAG UINT64_MAX
enum { EVENTS_MAX = 64 };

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
    int epoll, wake;
    struct exec_handler *handlers;
    size_t handler_n;
    struct exec_child *children; /* of all handlers, behind each other */
    size_t child_n;
    struct arena *scratch;
    struct lock lock;
    struct waiting inbox; /* under lock: to be started, or answered by the commit lane */
    atomic_bool closing;
    pthread_t thread;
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

/* ---- from other threads ---- */

static void exec_nudge(struct pool *p)
{
    struct exec *e = p->exec;
    if (e == NULL)
        return;
    uint64_t one = 1;
    ssize_t n = write(e->wake, &one, sizeof(one));
    CHECK(n == (ssize_t)sizeof(one) || errno == EAGAIN);
}

static void hand_over(struct exec *e, struct session *s)
{
    {
        LOCK_SCOPE(&e->lock);
        put(&e->inbox, s);
    }
    exec_nudge(e->pool);
}

static void exec_start(struct pool *p, struct session *s)
{
    hand_over(p->exec, s);
}

void exec_saved(struct exec *e, struct session *s)
{
    hand_over(e, s);
}

/* ---- the thread ---- */

static struct exec_handler *handler_of(struct exec *e, const struct session *s)
{
    for (size_t i = 0; i < e->handler_n; i++)
        if (e->handlers[i].config == s->config)
            return &e->handlers[i];
    return NULL;
}

static void read_inbox(struct exec *e)
{
    struct waiting taken;
    {
        LOCK_SCOPE(&e->lock);
        taken = e->inbox;
        e->inbox = (struct waiting){NULL, NULL, 0};
    }
    struct session *s;
    while ((s = get(&taken)) != NULL) {
        if (s->saving) {
            child_saved(s->child);
            continue;
        }
        struct exec_handler *h = handler_of(e, s);
        CHECK(h != NULL); /* only runs of handlers that this pod serves are acquired */
        if (s->handler_us > 0 && h->waiting.first != NULL) { /* it had a slot: keep its turn */
            s->queued = h->waiting.first;
            h->waiting.first = s;
            h->waiting.n++;
        } else {
            put(&h->waiting, s);
        }
    }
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
        lost += child_is_lost(c) ? 1 : 0;
        running += child_is_running(c) ? 1 : 0;
        works |= child_is_running(c) && !child_is_lost(c) && c->steps > 0;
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

static int timeout_ms(const struct exec *e)
{
    int64_t next_us = CLOCK_FOREVER;
    for (size_t i = 0; i < e->child_n; i++)
        if (child_due_us(&e->children[i]) < next_us)
            next_us = child_due_us(&e->children[i]);
    for (size_t i = 0; i < e->handler_n; i++)
        if (e->handlers[i].waiting.n > 0 || atomic_load(&e->handlers[i].slots) < e->handlers[i].n)
            next_us = clock_mono_us() + LOOK_US < next_us ? clock_mono_us() + LOOK_US : next_us;
    return clock_poll_ms(next_us);
}

static void wait_for_events(struct exec *e)
{
    struct epoll_event events[EVENTS_MAX];
    int n = epoll_wait(e->epoll, events, EVENTS_MAX, timeout_ms(e));
    for (int i = 0; i < n; i++) {
        uint64_t tag = events[i].data.u64;
        if (tag == NUDGE_TAG) {
            uint64_t count;
            ssize_t got = read(e->wake, &count, sizeof(count));
            CHECK(got == (ssize_t)sizeof(count) || errno == EAGAIN);
        } else {
            child_serve(&e->children[tag / CHILD_ENDS], (enum child_end_of)(tag % CHILD_ENDS),
                        events[i].events);
        }
    }
}

static void *run(void *arg)
{
    struct exec *e = arg;
    while (!atomic_load(&e->closing)) {
        wait_for_events(e);
        read_inbox(e);
        int64_t now_us = clock_mono_us();
        for (size_t i = 0; i < e->child_n; i++)
            child_look(&e->children[i], now_us);
        size_t waiting = 0;
        for (size_t i = 0; i < e->handler_n; i++) {
            count_slots(e, &e->handlers[i], now_us);
            weed(e, &e->handlers[i], now_us);
            assign(e, &e->handlers[i]);
            waiting += e->handlers[i].waiting.n;
        }
        metric_set(METRIC_QUEUE_LENGTH, LABELS("exec"), (double)waiting);
    }
    for (size_t i = 0; i < e->child_n; i++)
        child_fini(&e->children[i], CHILD_GRACE_US);
    return NULL;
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
            child_init(&e->children[at], e->pool, h->config, e->epoll, at * CHILD_ENDS);
    }
}

static void free_exec(struct exec *e)
{
    if (e->epoll >= 0)
        close(e->epoll);
    if (e->wake >= 0)
        close(e->wake);
    lock_destroy(&e->lock);
    arena_free(e->scratch);
    free(e->handlers);
    free(e->children);
    free(e);
}

static enum outcome exec_open(struct pool *p)
{
    struct exec *e = memory_new(1, sizeof(*e));
    e->pool = p;
    lock_init(&e->lock);
    e->scratch = arena_new();
    e->epoll = epoll_create1(EPOLL_CLOEXEC);
    e->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    struct epoll_event nudge = {.events = EPOLLIN, .data.u64 = NUDGE_TAG};
    bool fine =
        e->epoll >= 0 && e->wake >= 0 && epoll_ctl(e->epoll, EPOLL_CTL_ADD, e->wake, &nudge) == 0;
    if (fine)
        make_children(e, p->cfg);
    /* children die with the thread that started them: this one lives as long as they do */
    if (!fine || !thread_start(&e->thread, "exec", run, e)) {
        for (size_t i = 0; fine && i < e->child_n; i++)
            child_fini(&e->children[i], 0);
        free_exec(e);
        return OUTCOME_DB_BUG;
    }
    p->exec = e;
    return OUTCOME_OK;
}

static void exec_close(struct pool *p)
{
    struct exec *e = p->exec;
    if (e == NULL)
        return;
    atomic_store(&e->closing, true);
    exec_nudge(e->pool);
    thread_join(e->thread);
    free_exec(e);
}

const struct handler_kind exec_handler_kind = {
    .open = exec_open,
    .slots = exec_slots,
    .start = exec_start,
    .nudge = exec_nudge,
    .close = exec_close,
};
