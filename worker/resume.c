#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "worker/worker_int.h"

#define UNHEALTHY_US (8 * CLOCK_SECOND) /* leaves most of a lease for reaching another pod */

void workers_on_resume(struct workers *all, enum resume_kind kind, worker_resumer *fn,
                       void *argument)
{
    LOCK_SCOPE(&all->supervisor.lock);
    all->resumers[kind].fn = fn;
    all->resumers[kind].argument = argument;
}

void workers_note_healthy(struct workers *all)
{
    all->healthy_us = clock_mono_us();
}

void workers_note_outage(struct workers *all)
{
    all->outage_us = clock_mono_us();
}

bool worker_reachable(const struct worker_call *call)
{
    const struct worker_process *p = call->process;
    return !worker_is_remote(p->worker) || !p->heartbeat.silent ||
           clock_mono_us() - p->peer.alive_us < remote_silence_ms(p->worker) * CLOCK_MS / 2;
}

bool worker_pod_leaves(const struct worker_call *call)
{
    return call->process->worker->all->leaving;
}

bool worker_detached(const struct worker_call *call)
{
    return call->process->peer.evicted;
}

static struct worker_receipt new_receipt(struct worker_process *p, uint64_t id)
{
    p->peer.receipts++;
    return (struct worker_receipt){p, p->peer.serial, id};
}

struct worker_receipt worker_take_receipt(struct worker_call *call)
{
    bool owed = call->needs_ack;
    call->needs_ack = false;
    return owed ? new_receipt(call->process, call->id) : (struct worker_receipt){0};
}

void worker_attach(struct worker_call *call, struct worker_receipt receipt)
{
    receipt.process->peer.receipts--;
    calls_activate(receipt.process, call, receipt.id);
    call->offset = 0;
}

void worker_acknowledge(struct worker_receipt *receipt)
{
    if (receipt->process == NULL)
        return;
    struct worker_receipt *copy = memory_new(1, sizeof(*copy));
    *copy = *receipt;
    CHECK(queue_force_push(receipt->process->worker->all->receipts, copy));
    *receipt = (struct worker_receipt){0};
}

void resume_send_acks(struct workers *all)
{
    for (struct worker_receipt *r; (r = queue_pop(all->receipts, 0)) != NULL; free(r))
        if (r->process->ready && r->process->peer.serial == r->serial) {
            r->process->peer.receipts--;
            calls_write(r->process, r->id, "ack", SPAN_LIT("{}"));
        }
}

void resume_invite(struct worker_process *p)
{
    if (p->peer.resume != RESUME_DUE || p->worker->all->leaving)
        return;
    p->peer.resume = RESUME_INVITED;
    calls_write(p, 0, "resume", SPAN_LIT("{}"));
}

static void resume_one(struct worker_process *p, const struct worker_message *m)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct workers *all = p->worker->all;
    const struct json_value *body = NULL;
    struct json_error error;
    bool parsed = json_parse(m->body, NULL, arena, &body, &error);
    struct worker_resumption r = {.receipt = new_receipt(p, m->id),
                                  .build = p->build,
                                  .ticket = json_get(body, "ticket"),
                                  .connection = p->peer.connection,
                                  .saving = json_bool(json_get(body, "saving"))};
    enum resume_kind kind = json_get(r.ticket, "operation") != NULL ? RESUME_CALL : RESUME_RUN;
    if (parsed && all->resumers[kind].fn != NULL &&
        all->resumers[kind].fn(all->resumers[kind].argument, &r))
        return;
    if (all->leaving) /* the worker keeps it for the next pod */
        return;
    calls_write(p, m->id, "stop", SPAN_LIT("{}"));
    worker_acknowledge(&r.receipt);
}

static void note_blocker(struct heartbeat *h, uint64_t id)
{
    h->heard_us = clock_mono_us();
    if (id != h->blocker)
        h->blocker_us = h->heard_us;
    h->blocker = id;
}

bool resume_route(struct worker_process *p, const struct worker_message *m)
{
    if (m->id == 0 && span_eq_text(m->verb, "alive")) {
        int64_t busy_ms = worker_message_integer(m->body, "busy_ms", MAX_DELAY_MS);
        note_blocker(&p->heartbeat,
                     (uint64_t)worker_message_integer(m->body, "blocking", JSON_SAFE_INTEGER));
        if (busy_ms > 0 && clock_deadline_us(busy_ms * CLOCK_MS) > p->heartbeat.busy_us)
            p->heartbeat.busy_us = clock_deadline_us(busy_ms * CLOCK_MS);
        if (clock_mono_us() < p->heartbeat.busy_us)
            p->peer.alive_us = clock_mono_us();
        return true;
    }
    if (p->peer.resume != RESUME_INVITED)
        return false;
    if (m->id == 0 && span_eq_text(m->verb, "resumed")) {
        p->peer.resume = RESUME_OVER;
        p->worker->all->peers_changed = true;
        return true;
    }
    if (!span_eq_text(m->verb, "resume"))
        return false;
    if (m->id > 0 && m->id <= p->last_id && calls_find(p, m->id) == NULL)
        resume_one(p, m);
    return true;
}

/* A step may block a process for as long as that has announced. Across a network, another of its
 * threads must show that it is still there. */
int64_t resume_deadline_us(const struct worker_process *p, int64_t now_us)
{
    const struct heartbeat *h = &p->heartbeat;
    int64_t heard_us = worker_is_remote(p->worker) ? p->peer.alive_us : h->busy_us;
    heard_us = !h->awaited ? now_us : heard_us > h->ping_us ? heard_us : h->ping_us;
    return heard_us + p->worker->all->base->lease.ttl_ms * CLOCK_MS;
}

static void send_away(struct worker_process *p, const char *why)
{
    log_event(LOG_INFO, "worker.sent_away", LOG_TEXT("worker", p->worker->config->name),
              LOG_INT("calls", p->active.n), LOG_TEXT("detail", why));
    connection_tell(p, "warning", why);
    supervised_flush(&p->os);
    connection_disconnect(p, true, why);
}

/* Only the SDK knows whether its process does anything else, so it may ignore this. */
static void retire_if_stuck(struct worker_process *p)
{
    if (p->peer.retire_ms == 0 || p->peer.retiring || replace_count_stuck(p, STUCK_REPLACE) == 0)
        return;
    p->peer.retiring = true;
    connection_tell(p, "retire",
                    "draining and exiting, because task code did not stop within stop_timeout_ms");
}

/* One report proves nothing, because several steps may have kept the process busy in turn. */
static enum worker_silence kind_of_silence(const struct worker_process *p, int64_t now_us)
{
    const struct heartbeat *h = &p->heartbeat;
    int64_t half_us = p->worker->all->base->lease.ttl_ms * CLOCK_MS / 2;
    if (worker_is_remote(p->worker) && now_us - h->heard_us > half_us)
        return SILENCE_UNREACHABLE;
    return h->blocker != 0 && h->heard_us - h->blocker_us >= half_us / 2 ? SILENCE_THIS_CALL
                                                                         : SILENCE_REACHABLE;
}

/* A dedicated worker exits when it has been blocked for retire_ms longer than its steps may, which
 * can be before its eviction. The first ping that it missed was sent up to a second late. */
void resume_note_exit(struct worker_process *p, int64_t now_us)
{
    struct heartbeat *h = &p->heartbeat;
    if (p->peer.retire_ms > 0 && h->silent && now_us >= h->busy_us &&
        now_us - h->ping_us + CLOCK_SECOND >= p->peer.retire_ms * CLOCK_MS)
        h->silence = kind_of_silence(p, now_us);
}

void resume_tick(struct worker_process *p, int64_t now_us)
{
    const struct worker *w = p->worker;
    bool may_be_debugged = w->all->base->pod.development && w->config->on_stuck == ON_STUCK_ABANDON;
    bool drains = p->peer.leave_us != 0 && p->peer.resume == RESUME_OVER;
    bool unhealthy =
        now_us - w->all->healthy_us > UNHEALTHY_US && now_us - p->peer.connected_us > UNHEALTHY_US;
    retire_if_stuck(p);
    if (drains && p->active.n + p->peer.receipts == 0) {
        supervised_flush(&p->os);
        connection_close(p, NULL);
    } else if (!may_be_debugged && now_us >= resume_deadline_us(p, now_us)) {
        p->heartbeat.silence = kind_of_silence(p, now_us);
        connection_evict(p, "the worker process did not respond within lease.ttl_ms");
    } else if (worker_is_remote(w) && w->all->leaving && !drains) {
        send_away(p, "the pod is shutting down");
    } else if (worker_is_remote(w) && unhealthy) {
        send_away(p, w->all->leaving ? "the pod is shutting down" : "the pod cannot commit");
    }
}

void workers_send_away(struct workers *all)
{
    LOCK_SCOPE(&all->supervisor.lock);
    all->leaving = true;
    all->tick_us = 0;
    for (size_t i = 0; i < all->n; i++)
        gateway_stop_listening(all->workers[i].gateway);
    supervisor_wake(&all->supervisor);
}
