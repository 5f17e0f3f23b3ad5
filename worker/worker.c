/* The thread that serves all worker processes. */
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/log.h"
#include "base/memory.h"
#include "worker/plugin_int.h"

#define TICK_US (100 * CLOCK_MS)
#define THROTTLED_US (10 * CLOCK_MS)
enum { MAX_PROCESSES = 256 }; /* of worker.NAME.processes, which is above MAX_CONNECTIONS */

void workers_post(struct workers *all, void (*fn)(void *), void *argument)
{
    supervisor_post(&all->supervisor, fn, argument);
}

static const struct worker *find(const struct workers *all, const char *name)
{
    for (size_t i = 0; all != NULL && i < all->n; i++)
        if (strcmp(all->workers[i].config->name, name) == 0)
            return &all->workers[i];
    return NULL;
}

static int64_t free_slots(const struct worker_process *p)
{
    return p->slots - p->active.runs - p->queued.runs;
}

static int64_t room_for(const struct worker_process *p, const struct worker_call *call)
{
    if (call->task_limit == 0)
        return free_slots(p);
    int64_t room = calls_room_for_task(p, call, true);
    return p->slots > 0 && free_slots(p) < room ? free_slots(p) : room;
}

static struct worker_process *choose_serving(const struct worker *w, const struct worker_call *call)
{
    struct worker_process *accepting[MAX_PROCESSES];
    struct candidate offers[MAX_PROCESSES];
    size_t n = 0, candidates = worker_listens(w) ? w->process_n : (size_t)w->config->processes;
    for (size_t i = 0; i < candidates; i++) {
        struct worker_process *p = worker_listens(w) ? &w->processes[i] : w->serving[i];
        if (!worker_accepts_calls(p) || (call->build != NULL && call->build != p->build))
            continue;
        if (p == call->home)
            return p;
        bool limited = call->is_run && (p->slots > 0 || call->task_limit > 0);
        offers[n] = (struct candidate){p, limited ? room_for(p, call) : 1};
        accepting[n++] = p;
    }
    if (n == 0)
        return NULL;
    struct place run = {.handler = call->handler, .run_id = call->run_id, .is_call = !call->is_run};
    return accepting[placement_choose(w->all->placement, run, call->affinity, offers, n,
                                      clock_mono_us())];
}

struct placement *workers_placement(const struct workers *all)
{
    return all->placement;
}

/* `worker` is the section that declares the handler or tool, if the pod starts it. */
static bool all_suspect(const struct workers *all, const char *worker, struct place of,
                        bool *ret_trial)
{
    const struct worker *w = of.build == NULL && worker != NULL ? find(all, worker) : NULL;
    if (w != NULL && !worker_listens(w))
        of.build = w->builds;
    *ret_trial = false;
    return of.build != NULL && of.build->available &&
           placement_suspects(all->placement, of, clock_mono_us(), ret_trial) >=
               of.build->accepting;
}

bool workers_all_suspect(const struct workers *all, const struct worker_build *build,
                         const struct config_handler *handler, bool *ret_trial)
{
    return all_suspect(all, handler->kind == HANDLER_WORKER ? handler->worker : NULL,
                       (struct place){.build = build, .handler = handler->name}, ret_trial);
}

bool workers_tool_suspect(const struct workers *all, const struct worker_build *build,
                          const struct config_tool *tool, bool *ret_trial)
{
    const struct place of = {.build = build, .handler = tool->name, .is_call = true};
    return all_suspect(all, tool->worker, of, ret_trial);
}

static struct worker_process *choose(const struct workers *all, const struct worker_call *call)
{
    const struct worker *w = find(all, call->worker);
    if (w == NULL)
        return NULL;
    if (all->purpose != WORKERS_SERVE && !worker_listens(w) && w->processes->port_conflict)
        return w->processes; /* the call waits for its restart */
    if (call->isolation > 0 && !worker_listens(w) && w->extra != EXTRA_FAILS)
        return &w->processes[w->config->processes];
    return choose_serving(w, call);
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
    const struct worker *w = find(all, worker);
    return w != NULL && atomic_load(&w->available);
}

bool workers_ready(const struct workers *all, struct text *why)
{
    size_t before = why->n;
    for (size_t i = 0; all != NULL && i < all->n; i++) {
        const struct worker *w = &all->workers[i];
        if (atomic_load(&w->running) || worker_is_remote(w))
            continue;
        if (!worker_listens(w))
            text_addf(why, "worker %s is not running: see worker.ended in the log\n",
                      w->config->name);
        else if (!all->base->pod.development)
            text_addf(why, "worker %s is not connected to %s\n", w->config->name,
                      w->config->listen);
    }
    return why->n == before;
}

static void add_errors(const struct workers *all, struct text *ret)
{
    const char *separator = "{";
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++)
        if (w->last_error.n > 0 && !atomic_load(&w->running)) {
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
    all->on_available = fn;
    all->on_available_argument = argument;
}

void workers_abort(struct workers *all, const struct worker_call_ops *ops)
{
    LOCK_SCOPE(&all->supervisor.lock);
    supervisor_run_posted(&all->supervisor);
    for (size_t i = 0; i < all->process_n; i++) {
        all->abandoned |= all->processes[i].active.n > 0;
        subprocesses_mark(&all->processes[i]);
        calls_lose(&all->processes[i], ops, UINT64_MAX, "the pod shut down");
    }
}

static void publish_state(struct worker *w, bool tick, int64_t now_us)
{
    bool running = false, available = false, grew = false;
    for (const struct worker_process *p = w->processes; p < w->processes + w->process_n; p++)
        running |= p->ready && !p->on_demand && (!worker_listens(w) || w->admitted != NULL);
    for (struct worker_build *b = w->builds; b != NULL; b = b->next) {
        if (tick)
            b->brief /= 2;
        if (b->state >= BUILD_PENDING || b->available)
            grew |= registry_publish(b, now_us);
        available |= b->available;
    }
    atomic_store(&w->running, running);
    atomic_store(&w->available, available);
    if (grew && w->all->on_available != NULL)
        w->all->on_available(w->all->on_available_argument);
}

static int64_t turn(void *argument)
{
    struct workers *all = argument;
    int64_t now_us = all->supervisor.now_us;
    bool tick = now_us >= all->tick_us;
    if (tick) {
        all->tick_us = now_us + TICK_US;
        resume_send_acks(all);
    }
    for (size_t i = 0; tick && i < all->process_n; i++)
        worker_process_tick(&all->processes[i], now_us);
    ports_serve(all);
    for (size_t i = 0; all->peers_changed && i < all->n; i++)
        if (worker_listens(&all->workers[i]))
            registry_assign_roles(&all->workers[i]);
    all->peers_changed = false;
    bool throttled = false;
    for (struct worker_process *p = all->processes; p < all->processes + all->process_n; p++) {
        throttled |= congestion_turn(p);
        calls_begin(p);
        if (p->os.input.n > 0)
            supervised_flush(&p->os);
    }
    for (struct worker *w = all->workers; w < all->workers + all->n; w++) {
        if (tick)
            listen_accept(w);
        publish_state(w, tick, now_us);
    }
    return throttled ? now_us + THROTTLED_US : all->tick_us;
}

static void free_config(void *cfg)
{
    config_free(cfg);
}

const struct config *workers_keep_config(struct workers *all, struct config *cfg)
{
    arena_defer(all->configs, free_config, cfg);
    return cfg;
}

static bool apply_hellos(struct workers *all, struct text *errors)
{
    all->extended = workers_keep_config(all, worker_apply_hellos(all->base, all->workers, errors));
    for (struct worker *w = all->workers; all->extended != NULL && w < all->workers + all->n; w++) {
        if (worker_listens(w) || w->builds != NULL || w->outdated != NULL)
            continue;
        (void)registry_add(w, &w->hello, all->extended);
        for (size_t i = 0; i < w->process_n; i++)
            w->processes[i].build = w->builds;
        publish_state(w, false, clock_mono_us());
    }
    return all->extended != NULL;
}

static bool await_declarations(struct workers *all, struct text *errors)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++) {
        if (worker_listens(w))
            continue;
        while (w->hello.declarations.n == 0 && w->failure.n == 0) {
            if (all->purpose == WORKERS_SERVE && ending_signal_pending())
                return false;
            (void)condition_wait_until(&all->supervisor.served, &all->supervisor.lock,
                                       clock_deadline_us(TICK_US));
        }
        /* An upgrade must not stop the pod's other work. `holdfast up` reports a failed start. */
        if (w->outdated != NULL && all->purpose == WORKERS_SERVE && !all->base->pod.development)
            continue;
        if (w->hello.declarations.n == 0 && worker_is_plugin(w)) {
            text_addf(errors, "%s (library: %s)\n", w->failure.p, w->config->library);
            return false;
        }
        if (w->hello.declarations.n == 0) {
            text_addf(errors, "%s (command: %s)\n", w->failure.p, w->config->command);
            if (all->purpose != WORKERS_SERVE && w->outdated == NULL)
                text_add_str(errors, "if its port is in use, open none when the environment "
                                     "variable HOLDFAST_WORKER_ROLE is \"replay\"\n");
            return false;
        }
    }
    return apply_hellos(all, errors);
}

static void leave_out(struct worker *w, const char *why)
{
    w->left_out = true;
    log_event(LOG_WARN, "replay.worker_left_out", LOG_TEXT("worker", w->config->name),
              LOG_TEXT("listen", w->config->listen), LOG_TEXT("detail", why));
}

static bool open_sockets(struct workers *all, struct text *errors)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (struct worker *w = all->workers; w < all->workers + all->n; w++) {
        w->left_out = w->config->skipped;
        const char *problem = worker_listens(w) && !w->left_out ? listen_open(w) : NULL;
        if (problem != NULL && all->purpose == WORKERS_REPLAY_APP) {
            leave_out(w, problem); /* a pod on this machine may have the address */
        } else if (problem != NULL) {
            text_addf(errors, "worker.%s.listen = %s: %s\n", w->config->name, w->config->listen,
                      problem);
            return false;
        }
    }
    return true;
}

/* The configuration of a pod names every service, and most never connect to a replay. */
static int64_t connect_timeout_ms(const struct worker *w)
{
    enum { OTHER_SERVICE_MS = 10000 };
    struct text section CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&section, "worker.%s", w->config->name);
    bool brief = w->all->purpose == WORKERS_REPLAY_APP &&
                 !config_is_set(w->all->base, section.p, "start_timeout_ms");
    return brief ? OTHER_SERVICE_MS : w->config->start_timeout_ms;
}

static bool await_connections(struct workers *all, struct text *errors)
{
    int64_t started_us = clock_mono_us();
    for (struct worker *w = all->workers; w < all->workers + all->n; w++)
        while (worker_listens(w) && w->admitted == NULL && !w->left_out) {
            struct worker_build *pending = workers_pending(all);
            if (pending != NULL) {
                workers_admit(all, pending, NULL);
            } else if (w->outdated != NULL && all->purpose == WORKERS_REPLAY) {
                text_addf(errors, "worker %s %s\n", w->config->name, w->outdated);
                return false;
            } else if (clock_mono_us() - started_us <= connect_timeout_ms(w) * CLOCK_MS) {
                usleep(TICK_US);
            } else if (all->purpose == WORKERS_REPLAY_APP) {
                leave_out(w, "it did not connect, so its runs are not checked; to wait longer, "
                             "set its start_timeout_ms");
            } else {
                text_addf(errors, "worker %s did not connect to %s within start_timeout_ms\n",
                          w->config->name, w->config->listen);
                return false;
            }
        }
    LOCK_SCOPE(&all->supervisor.lock);
    for (struct worker *w = all->workers; w < all->workers + all->n; w++)
        if (w->admitted != NULL)
            text_add_span(&w->hello.declarations, w->admitted->declarations);
    return apply_hellos(all, errors);
}

static size_t count_processes(const struct config_worker *config)
{
    return config->listen[0] != '\0' ? MAX_CONNECTIONS
                                     : (size_t)config->processes + 1 + SPARE_PROCESSES;
}

static void load_plugin(struct worker *w)
{
    const char *problem = plugin_load(w);
    if (problem == NULL)
        return;
    text_addf(&w->failure, "worker %s cannot be loaded: %s", w->config->name, problem);
    health_note_end(w->processes, w->failure.p);
}

static void init_processes(struct worker *w)
{
    size_t n = (size_t)w->config->processes;
    bool serves = w->all->purpose == WORKERS_SERVE;
    w->serving = (struct worker_process **)memory_new(n, sizeof(struct worker_process *));
    for (size_t k = 0; k < w->process_n; k++) {
        struct worker_process *p = &w->processes[k];
        worker_process_init(p, &w->all->supervisor, w, k == n && !worker_listens(w));
        p->spare = k > (serves ? n : 0);
        if (k < n)
            w->serving[k] = p;
    }
    if (worker_is_plugin(w))
        load_plugin(w);
    else if (serves && !worker_listens(w))
        worker_log_withheld(w);
}

struct workers *workers_start(const struct config *cfg, enum workers_purpose purpose,
                              struct text *errors, struct text *ret_report)
{
    struct workers *all = memory_new(1, sizeof(*all));
    *all = (struct workers){.purpose = purpose,
                            .base = cfg,
                            .configs = arena_new(),
                            .receipts = queue_new(1),
                            .placement = placement_new(),
                            .started_us = clock_mono_us(),
                            .n = cfg->n_workers,
                            .bind_fd = -1};
    all->workers = memory_new(all->n + 1, sizeof(*all->workers));
    for (size_t i = 0; i < all->n; i++)
        all->process_n += count_processes(&cfg->workers[i]);
    all->processes = memory_new(all->process_n + 1, sizeof(*all->processes));
    struct worker_process *next = all->processes;
    for (size_t i = 0; i < all->n; i++) {
        struct worker *w = &all->workers[i];
        *w = (struct worker){.all = all,
                             .config = &cfg->workers[i],
                             .processes = next,
                             .process_n = count_processes(&cfg->workers[i]),
                             .listen_fd = -1,
                             .lock_fd = -1};
        init_processes(w);
        next += w->process_n;
    }
    supervisor_init(&all->supervisor);
    CHECK(supervisor_start(&all->supervisor, "sdk-workers", turn, all));
    if (await_declarations(all, errors) &&
        (purpose == WORKERS_DECLARE || open_sockets(all, errors)) &&
        (purpose == WORKERS_SERVE || purpose == WORKERS_DECLARE || await_connections(all, errors)))
        return all;
    if (ret_report != NULL)
        workers_errors(all, ret_report);
    workers_stop(all, 0);
    return NULL;
}

bool workers_have_service(struct workers *all, const char *service)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++) {
        const char *own = w->admitted != NULL ? w->admitted->service : w->hello.service;
        if (!w->left_out && (strcmp(own, service) == 0 || strcmp(w->config->name, service) == 0))
            return true;
    }
    return false;
}

const struct config *workers_config(const struct workers *all)
{
    return all->extended;
}

/* Returns the time that the processes have to exit. */
static int64_t announce_end(struct workers *all, int64_t grace_us)
{
    LOCK_SCOPE(&all->supervisor.lock);
    /* The ledger relies on the prompt end of a tool function that the pod has given up. */
    if (all->abandoned || grace_us < EXIT_GRACE_US)
        grace_us = EXIT_GRACE_US;
    for (size_t i = 0; all->purpose == WORKERS_SERVE && i < all->process_n; i++)
        drain_announce(&all->processes[i], grace_us);
    for (size_t i = 0; i < all->n; i++)
        listen_close(&all->workers[i]);
    return grace_us;
}

void workers_stop(struct workers *all, int64_t grace_us)
{
    if (all == NULL)
        return;
    grace_us = announce_end(all, grace_us);
    int64_t until_us = clock_deadline_us(grace_us);
    supervisor_close(&all->supervisor, grace_us, 0);
    for (size_t i = 0; i < all->process_n; i++) {
        text_free(&all->processes[i].start_output);
        text_free(&all->processes[i].heartbeat.steps);
        kept_clear(&all->processes[i]);
    }
    for (size_t i = 0; i < all->n; i++) {
        plugin_close(&all->workers[i], until_us);
        free((void *)all->workers[i].serving);
        hello_free(&all->workers[i].hello);
        text_free(&all->workers[i].failure);
        text_free(&all->workers[i].hello_problem);
        text_free(&all->workers[i].last_error);
    }
    if (all->bind_fd >= 0)
        close(all->bind_fd);
    resume_send_acks(all); /* only frees them, because no connection is left */
    queue_free(all->receipts);
    placement_free(all->placement);
    arena_free(all->configs);
    free(all->processes);
    free(all->workers);
    free(all);
}
