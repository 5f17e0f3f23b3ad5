/* Pings a process. One that does not answer is killed or, where that would be wrong, gets no new
 * calls: it may be at a breakpoint, or computing within a step's timeout. */
#include <sys/wait.h>

#include "base/clock.h"
#include "base/log.h"
#include "worker/worker_int.h"

#define PING_US CLOCK_SECOND
#define SILENT_US CLOCK_SECOND
#define REPORT_US (10 * CLOCK_SECOND)
#define MAX_STEPS_BYTES ((size_t)256 * 1024)

static void note_steps(struct heartbeat *h, struct span pong)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_limits limits = {.max_bytes = MAX_STEPS_BYTES};
    const struct json_value *body;
    struct json_error error;
    bool valid = json_parse(pong, &limits, arena, &body, &error);
    if (valid && json_get(body, "steps") == NULL)
        return;
    text_free(&h->steps);
    h->steps_us = clock_wall_us();
    if (valid && json_count(json_get(body, "steps")) > 0)
        text_add_span(&h->steps, pong);
}

void heartbeat_note(struct worker_process *p, const struct worker_message *m)
{
    struct heartbeat *h = &p->heartbeat;
    h->awaited = h->silent = h->reported = false; /* any message answers a ping */
    h->blocker = 0;
    p->os.deadline_us = CLOCK_FOREVER;
    if (m->id != 0 || !span_eq_text(m->verb, "pong"))
        return;
    h->busy_us =
        clock_deadline_us(worker_message_integer(m->body, "busy_ms", MAX_DELAY_MS) * CLOCK_MS);
    note_steps(h, m->body);
}

void heartbeat_tick(struct worker_process *p, int64_t now_us)
{
    struct heartbeat *h = &p->heartbeat;
    const struct config_worker *config = p->worker->config;
    bool kills = !worker_listens(p->worker) && config->heartbeat_timeout_ms > 0;
    if (!h->awaited && now_us - h->ping_us >= PING_US) {
        h->awaited = true;
        h->ping_us = now_us;
        if (kills)
            p->os.deadline_us = clock_deadline_us(config->heartbeat_timeout_ms * CLOCK_MS);
        calls_write(p, 0, "ping", SPAN_LIT("{}"));
    }
    h->silent = h->awaited && now_us - h->ping_us >= SILENT_US && (!kills || now_us < h->busy_us);
    if (h->silent && !h->reported && now_us - h->ping_us >= REPORT_US) {
        h->reported = true;
        log_event(LOG_WARN, "worker.unresponsive", LOG_TEXT("worker", config->name),
                  LOG_INT("pid", worker_listens(p->worker) ? p->peer.pid : p->os.pid),
                  LOG_TEXT("detail", "a worker process is paused or its event loop is blocked; "
                                     "it keeps its work and gets no more until it responds"));
    }
}

bool heartbeat_extend(struct worker_process *p)
{
    if (clock_mono_us() >= p->heartbeat.busy_us)
        return false;
    siginfo_t stopped = {0}; /* by a signal, so it is not computing */
    (void)waitid(P_PID, (id_t)p->os.pid, &stopped, WSTOPPED | WNOHANG | WNOWAIT);
    if (stopped.si_pid == 0)
        p->os.deadline_us = clock_deadline_us(PING_US);
    return stopped.si_pid == 0;
}

bool worker_silent(const struct worker_call *call)
{
    return call->id != 0 && (call->process->heartbeat.silent || congestion_holds(call->process));
}

bool worker_unresponsive(const struct worker_call *call, int64_t now_us)
{
    const struct heartbeat *h = &call->process->heartbeat;
    return call->id != 0 && h->awaited && now_us - h->ping_us >= SILENT_US;
}
