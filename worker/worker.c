/* The thread that serves all worker processes. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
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
    struct supervisor supervisor;
    int64_t tick_us;
    struct callback on_available;
};

void workers_post(struct workers *all, void (*fn)(void *), void *argument)
{
    supervisor_post(&all->supervisor, fn, argument);
}

static struct worker_process *choose(const struct workers *all, const struct worker_call *call)
{
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++) {
        if (strcmp(w->config->name, call->worker) != 0)
            continue;
        size_t n = (size_t)w->config->processes;
        if (call->isolation > 0)
            return &w->processes[n];
        for (size_t i = 0; i < n; i++) {
            struct worker_process *p = atomic_load(&w->serving[(call->affinity + i) % n]);
            if (atomic_load(&p->ready))
                return p;
        }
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
    LOCK_SCOPE(&all->supervisor.lock);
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
    LOCK_SCOPE(&all->supervisor.lock);
    add_errors(all, ret);
}

void workers_watch(struct workers *all, void (*fn)(void *), void *argument)
{
    LOCK_SCOPE(&all->supervisor.lock);
    all->on_available = (struct callback){fn, argument};
}

void workers_abort(struct workers *all, const struct worker_call_ops *ops)
{
    LOCK_SCOPE(&all->supervisor.lock);
    supervisor_run_posted(&all->supervisor);
    for (size_t i = 0; i < all->process_n; i++)
        calls_lose(&all->processes[i], ops, UINT64_MAX, "the pod shut down");
}

static int64_t turn(void *argument)
{
    struct workers *all = argument;
    int64_t now_us = all->supervisor.now_us;
    bool tick = now_us >= all->tick_us;
    if (tick)
        all->tick_us = now_us + TICK_US;
    for (struct worker_process *p = all->processes; p < all->processes + all->process_n; p++) {
        if (tick)
            worker_process_tick(p, now_us);
        calls_begin(p);
        if (p->os.input.n > 0)
            supervised_flush(&p->os);
        bool ready = atomic_load(&p->ready);
        if (ready && !p->was_ready && all->on_available.fn != NULL)
            all->on_available.fn(all->on_available.argument);
        p->was_ready = ready;
    }
    return all->tick_us;
}

static struct config *await_declarations(struct workers *all, const struct config *cfg,
                                         struct text *errors)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++) {
        while (w->hello.n == 0 && w->failure.n == 0)
            (void)condition_wait_until(&all->supervisor.served, &all->supervisor.lock,
                                       CLOCK_FOREVER);
        if (w->hello.n == 0) {
            text_addf(errors, "%s (command: %s)\n", w->failure.p, w->config->command);
            return NULL;
        }
    }
    return worker_apply_hellos(cfg, all->workers, errors);
}

struct workers *workers_start(const struct config *cfg, struct text *errors,
                              struct text *ret_report)
{
    struct workers *all = memory_new(1, sizeof(*all));
    all->n = cfg->n_workers;
    all->workers = memory_new(all->n + 1, sizeof(*all->workers));
    for (size_t i = 0; i < all->n; i++)
        all->process_n += (size_t)cfg->workers[i].processes + 1 + SPARE_PROCESSES;
    all->processes = memory_new(all->process_n + 1, sizeof(*all->processes));
    struct worker_process *next = all->processes;
    for (size_t i = 0; i < all->n; i++) {
        struct worker *w = &all->workers[i];
        size_t n = (size_t)cfg->workers[i].processes;
        *w = (struct worker){.config = &cfg->workers[i],
                             .processes = next,
                             .process_n = n + 1 + SPARE_PROCESSES,
                             .serving = memory_new(n, sizeof(*w->serving))};
        for (size_t k = 0; k < w->process_n; k++, next++) {
            worker_process_init(next, &all->supervisor, w, k == n);
            next->spare = k > n;
            if (k < n)
                atomic_init(&w->serving[k], next);
        }
    }
    supervisor_init(&all->supervisor);
    CHECK(supervisor_start(&all->supervisor, "sdk-workers", turn, all));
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
    supervisor_close(&all->supervisor, EXIT_GRACE_US, 0);
    for (size_t i = 0; i < all->process_n; i++)
        text_free(&all->processes[i].start_output);
    for (size_t i = 0; i < all->n; i++) {
        free((void *)all->workers[i].serving);
        text_free(&all->workers[i].hello);
        text_free(&all->workers[i].failure);
        text_free(&all->workers[i].last_error);
    }
    config_free(all->extended);
    free(all->processes);
    free(all->workers);
    free(all);
}
