/* The thread that serves all worker processes. */
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"
#include "base/queue.h"
#include "worker/worker_int.h"

#define TICK_US (100 * CLOCK_MS)
#define EXIT_GRACE_US CLOCK_SECOND

struct callback {
    void (*fn)(void *);
    void *argument;
};

struct workers {
    struct config *extended;
    struct worker *workers;
    size_t n;
    struct worker_process *processes;
    size_t process_n;
    struct queue *posted; /* struct callback */
    int wake_fd;
    atomic_bool woken, closing;
    pthread_t thread;
    struct lock lock; /* held by the thread except while it polls */
    struct condition served;
    struct callback on_available;
};

static void wake(struct workers *all)
{
    if (!atomic_exchange(&all->woken, true))
        CHECK(eventfd_write(all->wake_fd, 1) == 0);
}

void workers_post(struct workers *all, void (*fn)(void *), void *argument)
{
    struct callback *callback = memory_new(1, sizeof(*callback));
    *callback = (struct callback){fn, argument};
    CHECK(queue_force_push(all->posted, callback));
    wake(all);
}

static void run_posted(struct workers *all)
{
    for (size_t n = queue_len(all->posted); n > 0; n--) {
        struct callback *callback = queue_pop(all->posted, 0);
        callback->fn(callback->argument);
        free(callback);
    }
}

static struct worker_process *choose(const struct workers *all, const struct worker_call *call)
{
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++) {
        if (strcmp(w->config->name, call->worker) != 0)
            continue;
        size_t n = (size_t)w->config->processes;
        if (call->isolation > 0)
            return &w->processes[n];
        for (size_t i = 0; i < n; i++)
            if (atomic_load(&w->processes[(call->affinity + i) % n].ready))
                return &w->processes[(call->affinity + i) % n];
    }
    return NULL;
}

void worker_submit(struct workers *all, struct worker_call *call)
{
    struct worker_process *p = choose(all, call);
    if (p != NULL)
        calls_queue(p, call);
    else
        call->ops->lost(call, &(struct worker_loss){.detail = "the worker is restarting"});
}

bool workers_available(const struct workers *all, const char *worker)
{
    return all != NULL && choose(all, &(struct worker_call){.worker = worker}) != NULL;
}

bool workers_ready(const struct workers *all, struct text *why)
{
    size_t before = why->n;
    for (size_t i = 0; all != NULL && i < all->n; i++)
        if (!workers_available(all, all->workers[i].config->name))
            text_addf(why, "worker %s is not running: see worker.ended in the log\n",
                      all->workers[i].config->name);
    return why->n == before;
}

void workers_build(struct workers *all, const char *worker, char ret[WORKER_BUILD_SIZE])
{
    LOCK_SCOPE(&all->lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++)
        if (strcmp(w->config->name, worker) == 0)
            memcpy(ret, w->build, WORKER_BUILD_SIZE);
}

static void add_errors(const struct workers *all, struct text *ret)
{
    const char *separator = "{";
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++)
        if (w->last_error.n > 0 && !workers_available(all, w->config->name)) {
            text_addf(ret, "%s\"%s\":%s", separator, w->config->name, w->last_error.p);
            separator = ",";
        }
    if (*separator == ',')
        text_add_char(ret, '}');
}

void workers_errors(struct workers *all, struct text *ret)
{
    LOCK_SCOPE(&all->lock);
    add_errors(all, ret);
}

void workers_watch(struct workers *all, void (*fn)(void *), void *argument)
{
    LOCK_SCOPE(&all->lock);
    all->on_available = (struct callback){fn, argument};
}

void workers_abort(struct workers *all, const struct worker_call_ops *ops)
{
    LOCK_SCOPE(&all->lock);
    run_posted(all);
    for (size_t i = 0; i < all->process_n; i++)
        calls_lose(&all->processes[i], ops, UINT64_MAX, "the pod shut down");
}

static void serve(struct workers *all, struct pollfd *fds, int64_t now_us, bool tick)
{
    LOCK_SCOPE(&all->lock);
    run_posted(all);
    for (size_t i = 0; i < all->process_n; i++) {
        struct worker_process *p = &all->processes[i];
        bool was_ready = atomic_load(&p->ready);
        worker_process_serve(p, fds + i * PROCESS_FDS);
        if (tick)
            worker_process_tick(p, now_us);
        worker_process_flush(p);
        worker_process_fds(p, fds + i * PROCESS_FDS);
        if (!was_ready && atomic_load(&p->ready) && all->on_available.fn != NULL)
            all->on_available.fn(all->on_available.argument);
    }
    condition_signal(&all->served);
}

static void *run(void *argument)
{
    struct workers *all = argument;
    size_t n = all->process_n * PROCESS_FDS;
    struct pollfd *fds = memory_new(n + 1, sizeof(*fds));
    fds[n] = (struct pollfd){.fd = all->wake_fd, .events = POLLIN};
    int64_t now_us = clock_mono_us();
    int64_t tick_us = now_us;
    while (!atomic_load(&all->closing)) {
        serve(all, fds, now_us, now_us >= tick_us);
        if (now_us >= tick_us)
            tick_us = now_us + TICK_US;
        /* Read before polling, so that a pod that was paused sees replies before timeouts. */
        now_us = clock_mono_us();
        (void)poll(fds, n + 1, clock_poll_ms(tick_us));
        eventfd_t count;
        if (fds[n].revents != 0 && eventfd_read(all->wake_fd, &count) == 0)
            atomic_store(&all->woken, false);
    }
    free(fds);
    int64_t deadline_us = clock_deadline_us(EXIT_GRACE_US);
    for (size_t i = 0; i < all->process_n; i++)
        child_close_in(&all->processes[i].child);
    for (size_t i = 0; i < all->process_n; i++)
        worker_process_close(&all->processes[i], deadline_us);
    return NULL;
}

static struct config *await_declarations(struct workers *all, const struct config *cfg,
                                         struct text *errors)
{
    LOCK_SCOPE(&all->lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++) {
        while (w->hello.n == 0 && w->failure.n == 0)
            (void)condition_wait_until(&all->served, &all->lock, CLOCK_FOREVER);
        if (w->hello.n == 0) {
            text_addf(errors, "%s (command: %s)\n", w->failure.p, w->config->command);
            return NULL;
        }
    }
    return worker_apply_hellos(cfg, all->workers, errors);
}

struct workers *workers_start(const struct config *cfg, struct text *errors)
{
    return workers_start_reporting(cfg, errors, NULL);
}

struct workers *workers_start_reporting(const struct config *cfg, struct text *errors,
                                        struct text *ret_report)
{
    struct workers *all = memory_new(1, sizeof(*all));
    all->n = cfg->n_workers;
    all->workers = memory_new(all->n + 1, sizeof(*all->workers));
    for (size_t i = 0; i < all->n; i++)
        all->process_n += (size_t)cfg->workers[i].processes + 1;
    all->processes = memory_new(all->process_n + 1, sizeof(*all->processes));
    struct worker_process *next = all->processes;
    for (size_t i = 0; i < all->n; i++) {
        all->workers[i] = (struct worker){.config = &cfg->workers[i], .processes = next};
        for (int64_t left = cfg->workers[i].processes; left >= 0; left--)
            worker_process_init(next++, &all->workers[i], left == 0);
    }
    all->posted = queue_new(1);
    all->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    lock_init(&all->lock);
    condition_init(&all->served);
    CHECK(all->wake_fd >= 0 && thread_start(&all->thread, "sdk-workers", run, all));
    all->extended = await_declarations(all, cfg, errors);
    if (all->extended != NULL)
        return all;
    if (ret_report != NULL)
        workers_errors(all, ret_report);
    workers_stop(all);
    return NULL;
}

const struct config *workers_config(const struct workers *all)
{
    return all->extended;
}

void workers_stop(struct workers *all)
{
    if (all == NULL)
        return;
    atomic_store(&all->closing, true);
    wake(all);
    thread_join(all->thread);
    for (size_t i = 0; i < all->n; i++) {
        text_free(&all->workers[i].hello);
        text_free(&all->workers[i].failure);
        text_free(&all->workers[i].last_error);
    }
    close(all->wake_fd);
    queue_free(all->posted);
    condition_destroy(&all->served);
    lock_destroy(&all->lock);
    config_free(all->extended);
    free(all->processes);
    free(all->workers);
    free(all);
}
