#include "pool/run/moves_int.h"

#include <inttypes.h>

#include "base/clock.h"
#include "base/log.h"
#include "fence/calls/moves.h"
#include "fence/calls/presence.h"
#include "pool/run/lingering_int.h"

enum { MAX_OWNER_BYTES = 800, MAX_CHUNK_BYTES = 1 << 20 };

/* The acquire thread has `request` and the results. Callbacks have the rest. */
struct move {
    struct worker_call call; /* first, so that callbacks can cast */
    struct arena *arena;
    const struct lease_group *group;
    struct fence_move request;
    struct text messages;
    atomic_bool lost;
    bool lingers, stopped;        /* what the worker has said about its code */
    int64_t refused_us, noted_us; /* 0 until conclude() has told it to stop */

    struct session *session; /* NULL: not moved */
    enum move_result result;
    bool refused;
};

void moves_add_ticket(const struct session *s, struct text *message)
{
    char run_id[UUID_TEXT_SIZE];
    message->n--;
    text_addf(message,
              "%s\"ticket\":{\"run\":\"%s\",\"epoch\":%" PRId64 ",\"revision\":%" PRId64
              ",\"owner\":\"",
              message->n > 1 ? "," : "", uuid_format(s->run_id, run_id), s->epoch, s->revision);
    text_add_json(message, s->owner);
    text_add_str(message, "\",\"task\":\"");
    text_add_json(message, s->task);
    text_add_str(message, "\"}}");
}

static void discard(struct move *m)
{
    worker_finish(&m->call);
    text_free(&m->messages);
    arena_free(m->arena);
}

static void on_message(struct worker_call *call, struct span verb, struct span body)
{
    struct move *m = (struct move *)call;
    m->lingers |= span_eq_text(verb, "lingering");
    m->stopped |= span_eq_text(verb, "stopped") || (span_eq_text(verb, "decide") && !m->lingers);
    if (m->refused_us == 0 && (!span_eq_text(verb, "chunk") || m->messages.n < MAX_CHUNK_BYTES))
        text_addf(&m->messages, "%.*s %.*s\n", SPAN_ARG(verb), SPAN_ARG(body));
}

static void on_lost(struct worker_call *call, const struct worker_loss *loss)
{
    (void)loss;
    struct move *m = (struct move *)call;
    m->lost = true;
    worker_finish(call);
    if (m->refused_us != 0)
        discard(m);
}

/* The result of a refused move is dropped, but its code still blocks the run. */
static void await_stop(struct move *m, int64_t now_us)
{
    if (m->stopped || worker_abandons(&m->call)) {
        lingering_run_stopped(m->request.run_id, m->request.epoch);
        discard(m);
        return;
    }
    lingering_run_executes(&m->call, m->request.run_id, m->request.epoch, &m->noted_us);
    if (worker_pod_leaves(&m->call)) {
        (void)worker_take_receipt(&m->call); /* the worker keeps its ticket for the next pod */
        discard(m);
    } else if (now_us - m->refused_us >= worker_stop_timeout_us(&m->call)) {
        m->call.stuck = STUCK_REPLACE;
    }
}

static void on_tick(struct worker_call *call, int64_t now_us)
{
    struct move *m = (struct move *)call;
    if (worker_detached(call))
        on_lost(call, NULL);
    else if (m->refused_us != 0)
        await_stop(m, now_us);
}

static void conclude(void *argument)
{
    struct move *m = argument;
    struct session *s = m->session;
    if (m->refused && !m->lost) {
        worker_send(&m->call, "stop", SPAN_LIT("{}"));
        m->refused_us = clock_mono_us();
        await_stop(m, m->refused_us);
        return;
    }
    /* Without a session, the worker keeps its ticket for the next pod. */
    struct worker_receipt receipt = worker_take_receipt(&m->call);
    worker_finish(&m->call);
    if (s != NULL && !m->lost) {
        worker_step_resume(s, receipt, m->result, text_span(&m->messages));
    } else if (s != NULL) { /* the lease stays in place for its next connection */
        s->outlived = true;
        step_end(s->pool, s);
    }
    discard(m);
}

static bool resume(void *pool, const struct worker_resumption *r)
{
    static const struct worker_call_ops ops = {NULL, on_message, on_tick, on_lost};
    struct pool *p = pool;
    const struct lease_group *group = capacity_find_group(p->capacity, r->build);
    struct fence_move request = {.connection = r->connection, .saving = r->saving};
    struct span owner = json_text(json_get(r->ticket, "owner"));
    if (group == NULL || owner.n == 0 || owner.n > MAX_OWNER_BYTES ||
        !uuid_parse(json_text(json_get(r->ticket, "run")), &request.run_id) ||
        !json_integer(json_get(r->ticket, "epoch"), &request.epoch) ||
        !json_integer(json_get(r->ticket, "revision"), &request.revision))
        return false;
    struct arena *arena = arena_new();
    struct move *m = arena_alloc(arena, sizeof(*m));
    request.from = arena_dup(arena, owner);
    *m = (struct move){
        .call = {.ops = &ops, .is_run = true}, .arena = arena, .group = group, .request = request};
    struct span task = json_text(json_get(r->ticket, "task")); /* not in a ticket of 0.6.0 */
    if (task.n == 0 || task.n > MAX_OWNER_BYTES)
        task = json_text(json_get(r->ticket, "run"));
    m->call.stuck_task = arena_dup(arena, task);
    worker_attach(&m->call, r->receipt);
    CHECK(queue_force_push(p->moves, m));
    hints_wake(p->hints);
    return true;
}

/* False: try again later. After a lost response, that moves the lease once more. */
static bool move(struct pool *p, struct fence *f, struct move *m)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct fence_session term = {.token = presence_token(), .ttl_ms = p->cfg->lease.ttl_ms};
    term.owner = capacity_owner(m->group, term.token, arena);
    capacity_offer(p->capacity, m->group, true, arena, &term);
    int64_t asked_us = clock_mono_us();
    struct fence_acquired *row = NULL;
    enum outcome o = fence_move_lease(f, &term, m->request, arena, &row);
    if (o != OUTCOME_OK)
        log_event(LOG_WARN, "acquire.failed", LOG_OUTCOME(o), LOG_TEXT("detail", fence_error(f)));
    if (o != OUTCOME_OK ? o != OUTCOME_ITEM_ERROR : row->outcome == OUTCOME_GATE_CLOSED)
        return false;
    m->refused = o != OUTCOME_OK || row->outcome != OUTCOME_ACQUIRED;
    log_event(LOG_INFO, m->refused ? "lease.not_moved" : "lease.moved",
              LOG_UUID("run_id", m->request.run_id), LOG_SPAN("from", m->request.from),
              LOG_INT("epoch", m->request.epoch));
    if (m->refused)
        return true;
    struct history *history = *history_load(p->histories, f, row, 1, INT64_MAX, arena);
    bool usable = !row->ended && row->sealed == SEAL_OPENED &&
                  (history == NULL || history->outcome == OUTCOME_OK);
    m->result = !usable                               ? MOVE_STOPS
                : row->revision > m->request.revision ? MOVE_SAVED
                                                      : MOVE_CONTINUES;
    m->session = acquire_adopt(p, m->group, &term, asked_us, row, history);
    return true;
}

void moves_serve(struct pool *p, struct fence *f)
{
    for (struct move *m; (m = queue_pop(p->moves, 0)) != NULL;) {
        if (!m->lost && !move(p, f, m)) {
            CHECK(queue_force_push(p->moves, m));
            (void)!fence_again(f, 100 * CLOCK_MS);
            return;
        }
        workers_post(p->sdk_workers, conclude, m);
    }
}

void moves_open(struct pool *p)
{
    if (p->sdk_workers != NULL)
        workers_on_resume(p->sdk_workers, RESUME_RUN, resume, p);
}

void moves_close(struct pool *p)
{
    if (p->sdk_workers != NULL)
        workers_on_resume(p->sdk_workers, RESUME_RUN, NULL, NULL);
    for (struct move *m; (m = queue_pop(p->moves, 0)) != NULL;)
        workers_post(p->sdk_workers, conclude, m);
}
