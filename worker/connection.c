/* The life of a connected process. The pod cannot kill it, so its calls end only when it reports
 * that or closes the connection. */
#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "schemas/codec/json.h"
#include "worker/worker_int.h"

enum { CONNECT_PROTOCOL = 3, EXIT_MARGIN_MS = 5000, DISCARD_READS = 64 };

/* Well within the rest of the lease. A remote process needs half of that to notice the loss. */
int64_t connection_exit_ms(const struct worker *w)
{
    const struct config *cfg = w->all->base;
    bool exits = w->config->on_stuck == ON_STUCK_EXIT && w->all->purpose == WORKERS_SERVE;
    int64_t rest_ms = cfg->lease.ttl_ms - cfg->lease.heartbeat_ms, margin_ms = rest_ms * 2 / 5;
    rest_ms -= margin_ms < EXIT_MARGIN_MS ? margin_ms : EXIT_MARGIN_MS;
    return !exits ? 0 : worker_is_remote(w) ? (rest_ms + 1) / 2 : rest_ms;
}

void connection_tell(struct worker_process *p, const char *verb, const char *detail)
{
    struct text body CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&body, "{\"grace_ms\":%lld,\"exit_ms\":%lld,\"retire_ms\":%lld,\"detail\":\"",
              (long long)p->peer.grace_ms,
              worker_is_resumable(p) ? 0 : (long long)connection_exit_ms(p->worker),
              (long long)p->peer.retire_ms);
    text_add_json(&body, span_of(detail));
    text_add_str(&body, "\"}");
    calls_write(p, 0, verb, text_span(&body));
}

void connection_clear(struct worker_process *p)
{
    if (p->peer.evicted && p->peer.evicted_fd >= 0)
        close(p->peer.evicted_fd);
    p->build = NULL;
    p->peer = (struct worker_peer){0};
}

static void forget(struct worker_process *p, const char *detail)
{
    calls_lose(p, NULL, p->input_total, detail);
    worker_process_reset(p);
    connection_clear(p);
}

/* A process that is `alive` keeps its calls, and so their leases, until it closes its own end. Only
 * one direction is shut down, because shutting down both would hide that from the pod.
 * The end of a TCP connection proves nothing about the process, so its calls are kept for a time.
 */
void connection_disconnect(struct worker_process *p, bool alive, const char *detail)
{
    p->ready = false;
    p->worker->all->peers_changed = true;
    bool may_execute = p->active.n > 0 && connection_exit_ms(p->worker) > 0;
    if (worker_is_resumable(p)) {
        p->peer.evicted = p->active.n > 0 && (alive || worker_is_remote(p->worker));
        p->peer.evicted_fd = -1;
        p->peer.stopped_us = resume_deadline_us(p, clock_mono_us());
        for (struct worker_call *call; (call = p->queued.first) != NULL;)
            call->ops->lost(call, &(struct worker_loss){.detail = detail});
    } else if (may_execute && worker_is_remote(p->worker)) {
        p->peer.evicted = true;
        p->peer.evicted_fd = -1;
        p->peer.stopped_us = remote_stopped_us(p->worker);
    } else if (may_execute && alive) {
        p->peer.evicted_fd = fcntl(p->os.child.in, F_DUPFD_CLOEXEC, 0);
        p->peer.evicted = p->peer.evicted_fd >= 0;
    }
    p->input_total -= supervised_end(&p->os, 0, 0);
    if (!p->peer.evicted)
        forget(p, detail);
    else if (p->peer.evicted_fd >= 0)
        (void)shutdown(p->peer.evicted_fd, p->peer.write_probe ? SHUT_RD : SHUT_WR);
}

/* Discards what an evicted process sends, so that it cannot block in a write. */
static bool has_closed(int fd)
{
    char discarded[16384];
    for (int i = 0; i < DISCARD_READS; i++)
        if (read(fd, discarded, sizeof(discarded)) <= 0)
            break;
    return poll(&(struct pollfd){.fd = fd}, 1, 0) > 0;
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
    connection_close(p, errors.p);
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
    const char *problem =
        p->ready ? "sent a second hello"
        : worker_hello_protocol(hello) < CONNECT_PROTOCOL
            ? "uses an unsupported protocol version; use the SDK of this holdfast release"
            : worker_read_hello(w, hello, &read);
    if (problem != NULL) {
        connection_close(p, problem);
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
    if (w->all->purpose != WORKERS_SERVE && worker_message_integer(hello, "connection", 1) > 0)
        calls_write(p, 0, "resume", SPAN_LIT("{}")); /* it answers nothing before that */
    p->peer.serial = ++w->all->last_serial;
    p->peer.connected_us = clock_mono_us();
    p->peer.grace_ms = config_drain_ms(&p->build->cfg);
    p->peer.started_ms = worker_message_integer(hello, "started_ms", INT64_MAX);
    p->peer.write_probe = worker_message_integer(hello, "write_probe", 1) == 1;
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

static bool is_hung(const struct worker_process *p, int64_t now_us)
{
    const struct heartbeat *h = &p->heartbeat;
    const struct worker *w = p->worker;
    bool may_be_debugged = w->all->base->pod.development && connection_exit_ms(w) == 0;
    int64_t due_us = h->busy_us > h->ping_us ? h->busy_us : h->ping_us;
    return h->silent && !may_be_debugged && p->active.n > 0 &&
           now_us - due_us >= w->config->stop_timeout_ms * CLOCK_MS;
}

/* A worker that was sent away in an outage cannot move its leases before that is over. */
static bool may_return(const struct worker_process *p, int64_t now_us)
{
    const struct workers *all = p->worker->all;
    return now_us < p->peer.stopped_us ||
           (worker_is_resumable(p) && now_us < all->outage_us + all->base->lease.ttl_ms * CLOCK_MS);
}

void connection_tick(struct worker_process *p, int64_t now_us)
{
    if (p->peer.evicted) {
        if (p->peer.evicted_fd < 0 ? !may_return(p, now_us) || p->active.n == 0
                                   : has_closed(p->peer.evicted_fd))
            forget(p, "the pod has disconnected the worker process; see the pod's log");
        return;
    }
    if (worker_is_remote(p->worker))
        remote_tick(p, now_us);
    if (worker_is_resumable(p)) {
        resume_tick(p, now_us);
        return;
    }
    size_t stuck = replace_count_stuck(p, STUCK_REPLACE) - replace_count_stuck(p, STUCK_END);
    if (p->peer.leave_us != 0 && p->active.n == 0) {
        connection_close(p, NULL);
    } else if (is_hung(p, now_us)) {
        p->heartbeat.silence =
            worker_is_remote(p->worker) ? SILENCE_UNREACHABLE : SILENCE_REACHABLE;
        connection_evict(p, "the worker process did not respond within stop_timeout_ms");
    } else if (stuck > 0 && stuck == p->active.n) {
        connection_evict(
            p, "a task or tool function did not stop; see attempt.stuck or tool.stuck in the "
               "pod's log");
    } else if (stuck > 0 && p->peer.leave_us == 0) {
        p->peer.leave_us = CLOCK_FOREVER; /* its other calls finish first */
        p->draining = p->worker->all->peers_changed = true;
    }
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
