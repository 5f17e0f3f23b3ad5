/* The life of a connected process. The pod cannot kill it, so its calls end only when it reports
 * that, exits, or fails to resume them in time (resume.c). */
#include "base/clock.h"
#include "base/log.h"
#include "base/problems.h"
#include "schemas/codec/json.h"
#include "worker/worker_int.h"

void connection_tell(struct worker_process *p, const char *verb, const char *detail)
{
    struct text body CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&body, "{\"grace_ms\":%lld,\"retire_ms\":%lld,\"detail\":\"",
              (long long)p->peer.grace_ms, (long long)p->peer.retire_ms);
    text_add_json(&body, span_of(detail));
    text_add_str(&body, "\"}");
    calls_write(p, 0, verb, text_span(&body));
}

static void forget(struct worker_process *p, const char *detail)
{
    calls_lose(p, NULL, p->input_total, detail);
    worker_process_reset(p);
    p->build = NULL;
    p->peer = (struct worker_peer){0};
}

/* A process that is `alive` keeps its calls, and so their leases, for as long as it may resume
 * them. So does a remote one, because the end of a TCP connection proves nothing about it. */
void connection_disconnect(struct worker_process *p, bool alive, const char *detail)
{
    p->ready = false;
    p->worker->all->peers_changed = true;
    if (worker_is_resumable(p)) {
        p->peer.evicted = p->active.n > 0 && (alive || worker_is_remote(p->worker));
        p->peer.stopped_us = resume_deadline_us(p, clock_mono_us());
        for (struct worker_call *call; (call = p->queued.first) != NULL;)
            call->ops->lost(call, &(struct worker_loss){.detail = detail});
    }
    p->input_total -= supervised_end(&p->os, 0, 0);
    if (!p->peer.evicted)
        forget(p, detail);
}

void connection_close(struct worker_process *p, const char *refusal)
{
    struct worker *w = p->worker;
    struct text detail CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&detail, "worker %s %s", w->config->name,
              refusal != NULL ? refusal : "has disconnected");
    if (refusal != NULL) {
        connection_tell(p, "refused", detail.p);
        supervised_flush(&p->os);
    }
    enum log_level level = refusal != NULL ? LOG_ERROR : p->active.n > 0 ? LOG_WARN : LOG_INFO;
    if (refusal != NULL || p->ready)
        log_event(level, refusal != NULL ? "worker.refused" : "worker.disconnected",
                  LOG_TEXT("worker", w->config->name), LOG_INT("pid", p->peer.pid),
                  LOG_INT("calls", p->active.n), LOG_TEXT("detail", detail.p));
    if (refusal == NULL)
        resume_note_exit(p, clock_mono_us());
    connection_disconnect(p, refusal != NULL, detail.p);
}

static const char *service_or_section(const struct worker_process *p, const char *service)
{
    return *service != '\0' ? service : p->worker->config->name;
}

void connection_refuse(struct worker_process *p, const char *service, const char *refusal)
{
    problem_note("worker.not_admitted", LOG_TEXT("service", service_or_section(p, service)),
                 LOG_TEXT("detail", refusal));
    connection_close(p, refusal);
}

void connection_admitted(const struct worker_process *p)
{
    problem_end("worker.not_admitted", service_or_section(p, p->build->service));
}

/* NULL: the connection was refused. */
static struct worker_build *find_build(struct worker_process *p, const struct hello *hello)
{
    struct worker *w = p->worker;
    struct worker_build *known = registry_find(w, hello);
    if (known != NULL)
        return known;
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&errors, "has invalid declarations: ");
    struct hello current = w->hello;
    w->hello = *hello;
    struct config *cfg = worker_apply_hellos(w->all->base, w->all->workers, &errors);
    w->hello = current;
    if (cfg != NULL)
        return registry_add(w, hello, workers_keep_config(w->all, cfg));
    errors.p[errors.n - 1] = '\0';
    connection_refuse(p, hello->service, errors.p);
    return NULL;
}

static int64_t retire_ms(const struct worker_process *p)
{
    const struct worker *w = p->worker;
    return worker_is_resumable(p) && w->config->on_stuck == ON_STUCK_EXIT
               ? w->config->stop_timeout_ms
               : 0;
}

void connection_greet(struct worker_process *p, struct span hello)
{
    struct worker *w = p->worker;
    struct hello read CLEANUP(hello_free) = {0};
    const char *problem = p->ready ? "sent a second hello" : worker_read_hello(w, hello, &read);
    if (problem != NULL) {
        connection_refuse(p, read.service, problem);
        return;
    }
    p->build = find_build(p, &read);
    if (p->build == NULL)
        return;
    p->slots = read.slots;
    memcpy(p->name, read.process, sizeof(p->name));
    p->last_id = (uint64_t)worker_message_integer(hello, "last_id", JSON_SAFE_INTEGER);
    p->peer.connection = read.connection;
    p->peer.resume = read.connection > 0 ? RESUME_DUE : RESUME_OVER;
    p->peer.retire_ms = retire_ms(p);
    if (!worker_is_resumable(p))
        calls_write(p, 0, "resume", SPAN_LIT("{}")); /* it answers nothing before that */
    p->peer.serial = ++w->all->last_serial;
    p->peer.connected_us = clock_mono_us();
    p->peer.grace_ms = config_drain_ms(&p->build->cfg);
    p->peer.started_ms = worker_message_integer(hello, "started_ms", INT64_MAX);
    p->ready = p->draining = true; /* until its build is admitted */
    p->os.deadline_us = CLOCK_FOREVER;
    w->all->peers_changed = true;
    log_event(LOG_INFO, "worker.connected", LOG_TEXT("worker", w->config->name),
              LOG_INT("pid", p->peer.pid), LOG_INT("uid", p->peer.uid),
              LOG_TEXT("build", p->build->id));
}

void connection_drain(struct worker_process *p, struct span body)
{
    int64_t timeout_ms = worker_message_integer(body, "timeout_ms", MAX_DELAY_MS);
    if (timeout_ms == p->peer.grace_ms) /* the rest is for its calls */
        timeout_ms = p->worker->all->base->pool.grace_ms;
    p->peer.leave_us = clock_deadline_us(timeout_ms * CLOCK_MS);
    p->draining = true;
    log_event(LOG_INFO, "worker.draining", LOG_TEXT("worker", p->worker->config->name),
              LOG_INT("pid", p->peer.pid), LOG_INT("calls", p->active.n));
    p->worker->all->peers_changed = true;
}

void connection_evict(struct worker_process *p, const char *why)
{
    log_event(LOG_ERROR, "worker.evicted", LOG_TEXT("worker", p->worker->config->name),
              LOG_INT("pid", p->peer.pid), LOG_INT("calls", p->active.n), LOG_TEXT("detail", why));
    connection_tell(p, "warning", why);
    supervised_flush(&p->os);
    connection_disconnect(p, true, why);
}

/* A worker that was sent away in an outage cannot move its leases before that is over. */
static bool may_return(const struct worker_process *p, int64_t now_us)
{
    const struct workers *all = p->worker->all;
    return now_us < p->peer.stopped_us ||
           now_us < all->outage_us + all->base->lease.ttl_ms * CLOCK_MS;
}

void connection_tick(struct worker_process *p, int64_t now_us)
{
    if (p->peer.evicted) {
        if (!may_return(p, now_us) || p->active.n == 0)
            forget(p, "the pod has disconnected the worker process; see the pod's log");
        return;
    }
    if (worker_is_remote(p->worker))
        remote_tick(p, now_us);
    if (worker_is_resumable(p))
        resume_tick(p, now_us);
    else if (p->peer.leave_us != 0 && p->active.n == 0) /* in a replay */
        connection_close(p, NULL);
}

bool worker_abandons(const struct worker_call *call)
{
    return call->process->worker->config->on_stuck == ON_STUCK_ABANDON;
}

bool worker_is_connected(const struct worker_call *call)
{
    return worker_listens(call->process->worker);
}

bool worker_overdue(const struct worker_call *call, int64_t now_us)
{
    return call->process->peer.leave_us != 0 && now_us >= call->process->peer.leave_us;
}

void worker_warn(struct worker_call *call, const char *detail)
{
    if (call->process->ready)
        connection_tell(call->process, "warning", detail);
}
