/* The life of a connected process. The pod cannot kill it, so its calls end only when it reports
 * that, or when it closes the connection. */
#include "base/clock.h"
#include "base/log.h"
#include "schemas/codec/json.h"
#include "worker/worker_int.h"

enum { CONNECT_PROTOCOL = 3 };

void connection_tell(struct worker_process *p, const char *verb, const char *detail)
{
    struct text body CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&body, "{\"grace_ms\":%lld,\"detail\":\"",
              (long long)p->worker->all->base->pool.grace_ms);
    text_add_json(&body, span_of(detail));
    text_add_str(&body, "\"}");
    calls_write(p, 0, verb, text_span(&body));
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
    p->ready = false;
    calls_lose(p, NULL, p->input_total - supervised_end(&p->os, 0, 0), detail.p);
    worker_process_reset(p);
    text_free(&p->peer.declarations);
    p->peer = (struct worker_peer){0};
    w->all->peers_changed = true;
}

struct config *connection_config(struct worker_process *p)
{
    struct worker *w = p->worker;
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&errors, "has invalid declarations: ");
    struct text current = w->hello;
    w->hello = p->peer.declarations;
    struct config *cfg = worker_apply_hellos(w->all->base, w->all->workers, &errors);
    w->hello = current;
    if (cfg == NULL) {
        errors.p[errors.n - 1] = '\0';
        connection_close(p, errors.p);
    }
    return cfg;
}

void connection_greet(struct worker_process *p, struct span hello)
{
    struct worker *w = p->worker;
    const char *problem =
        p->ready ? "sent a second hello"
        : worker_hello_protocol(hello) < CONNECT_PROTOCOL
            ? "uses an unsupported protocol version; use the SDK of this holdfast release"
            : worker_read_hello(w, hello, &p->peer.declarations, p->peer.build);
    if (problem != NULL) {
        connection_close(p, problem);
        return;
    }
    struct config *checked CLEANUP(config_drop) = connection_config(p);
    if (checked == NULL)
        return;
    if (w->all->purpose == WORKERS_SERVE &&
        !span_eq(text_span(&p->peer.declarations), text_span(&w->hello))) {
        config_free(w->all->proposed);
        w->all->proposed = checked;
        w->all->declaring = true;
        checked = NULL;
    }
    p->peer.started_ms = worker_message_integer(hello, "started_ms", INT64_MAX);
    p->ready = p->draining = true; /* until takeover_turn() has chosen a build */
    p->os.deadline_us = CLOCK_FOREVER;
    w->all->peers_changed = true;
    log_event(LOG_INFO, "worker.connected", LOG_TEXT("worker", w->config->name),
              LOG_INT("pid", p->peer.pid), LOG_INT("uid", p->peer.uid),
              LOG_TEXT("build", p->peer.build));
}

void connection_drain(struct worker_process *p, struct span body)
{
    p->peer.leave_us =
        clock_deadline_us(worker_message_integer(body, "timeout_ms", MAX_DELAY_MS) * CLOCK_MS);
    p->draining = true;
    p->worker->all->peers_changed = true;
}

void connection_tick(struct worker_process *p)
{
    if (p->peer.leave_us != 0 && p->active.n == 0)
        connection_close(p, NULL);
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
    connection_tell(call->process, "warning", detail);
}
