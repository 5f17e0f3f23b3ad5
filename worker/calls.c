/* The calls that a worker process has or is about to receive. */
#include <inttypes.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/transit.h"
#include "worker/worker_int.h"

/* Such invocations let the pod lease a few runs ahead, which hides the round trip to PostgreSQL. */
#define BRIEF_US (250 * CLOCK_MS)

static void append(struct call_list *list, struct worker_call *call)
{
    call->previous = list->last;
    call->next = NULL;
    *(list->last != NULL ? &list->last->next : &list->first) = call;
    list->last = call;
    list->n++;
    list->runs += call->is_run;
}

static void detach(struct call_list *list, struct worker_call *call)
{
    *(call->previous != NULL ? &call->previous->next : &list->first) = call->next;
    *(call->next != NULL ? &call->next->previous : &list->last) = call->previous;
    list->n--;
    list->runs -= call->is_run;
}

void calls_write(struct worker_process *p, uint64_t id, const char *verb, struct span body)
{
    size_t before = p->os.input.n;
    text_addf(&p->os.input, "%" PRIu64 " %s ", id, verb);
    text_add_span(&p->os.input, body);
    text_add_char(&p->os.input, '\n');
    p->input_total += p->os.input.n - before;
}

static bool can_send(const struct worker_call *call)
{
    return call->process != NULL && call->id != 0 && !call->process->peer.evicted;
}

void worker_send(struct worker_call *call, const char *verb, struct span body)
{
    if (can_send(call))
        calls_write(call->process, call->id, verb, body);
}

void worker_send_and_free(struct worker_call *call, const char *verb, struct text *body)
{
    if (body->n < VALUE_LARGE_BYTES || !can_send(call)) {
        worker_send(call, verb, text_span(body));
        text_free(body);
        return;
    }
    /* Writes the line without its body, and moves all that precedes the body in front of it. */
    struct worker_process *p = call->process;
    calls_write(p, call->id, verb, SPAN_LIT(""));
    size_t before = p->os.input.n - 1; /* without the newline */
    (void)!text_reserve(body, before);
    memmove(body->p + before, body->p, body->n);
    memcpy(body->p, p->os.input.p, before);
    p->input_total += body->n;
    body->n += before;
    text_add_char(body, '\n');
    text_free(&p->os.input);
    p->os.input = *body;
    *body = TEXT_EMPTY;
}

struct place worker_place(const struct worker_call *call, char ret_name[WORKER_BUILD_SIZE])
{
    const struct worker_process *p = call->process;
    memcpy(ret_name, p->name, WORKER_BUILD_SIZE);
    if (p->name[0] == '\0')
        (void)snprintf(ret_name, WORKER_BUILD_SIZE, "%.64s:%d", call->worker,
                       (int)(worker_listens(p->worker) ? p->peer.pid : p->os.pid));
    return (struct place){p, p->build, call->handler, call->run_id, !call->is_run};
}

int64_t calls_room_for_task(const struct worker_process *p, const struct worker_call *call,
                            bool queued)
{
    int64_t room = call->task_limit;
    const struct worker_call *const heads[] = {p->active.first, queued ? p->queued.first : NULL};
    for (size_t i = 0; i < COUNT_OF(heads); i++)
        for (const struct worker_call *other = heads[i]; other != NULL; other = other->next)
            room -= other->task_limit > 0 && strcmp(other->handler, call->handler) == 0;
    return room;
}

bool worker_is_full(const struct worker_call *call)
{
    if (call->task_limit > 0 && calls_room_for_task(call->process, call, false) <= 0)
        return true;
    return call->process->slots > 0 && call->process->active.runs >= call->process->slots;
}

bool worker_leaving(const struct worker_call *call)
{
    const struct worker_process *p = call->process;
    return worker_listens(p->worker) ? p->peer.leave_us != 0 : p->draining;
}

bool worker_can_be_killed(const struct worker_call *call)
{
    return call->process->worker->config->command[0] != '\0';
}

void worker_kill(struct worker_call *call, const char *why)
{
    call->process->kill_reason = why;
}

void worker_finish(struct worker_call *call)
{
    struct worker_process *p = call->process;
    if (p == NULL)
        return;
    struct worker_receipt receipt = worker_take_receipt(call);
    worker_acknowledge(&receipt);
    call->process = NULL;
    detach(call->id == 0 ? &p->queued : &p->active, call);
    if (call->id == 0)
        return;
    p->build->brief +=
        call->is_run && call->offset > 0 && clock_mono_us() - call->began_us < BRIEF_US;
    p->os.work_since_us = p->active.first != NULL ? p->active.first->began_us : 0;
    struct worker_call **link = &p->buckets[call->id % CALL_BUCKETS];
    while (*link != call)
        link = &(*link)->same_bucket;
    *link = call->same_bucket;
}

void calls_queue(struct worker_process *p, struct worker_call *call)
{
    call->process = p;
    append(&p->queued, call);
}

void calls_requeue(struct worker_process *p)
{
    for (struct worker_call *call; (call = p->active.first) != NULL;) {
        worker_finish(call);
        call->id = 0;
        calls_queue(p, call);
    }
}

static size_t count_isolated(const struct worker_process *p)
{
    size_t n = 0;
    for (const struct worker_call *call = p->active.first; call != NULL; call = call->next)
        n += call->isolation > 0 ? 1 : 0;
    return n;
}

size_t worker_count_suspects(const struct worker_call *call)
{
    return call->isolation > 0 ? count_isolated(call->process) : call->process->active.n;
}

static bool has_room(const struct worker_process *p, const struct worker_call *isolated)
{
    size_t n = count_isolated(p);
    for (const struct worker_call *other = p->active.first; other != NULL; other = other->next)
        if (other->isolation > 0 && n >= other->isolation)
            return false;
    return !p->draining && n < isolated->isolation;
}

void calls_activate(struct worker_process *p, struct worker_call *call, uint64_t id)
{
    append(&p->active, call);
    p->has_worked = true;
    call->process = p;
    call->id = id;
    call->offset = p->input_total;
    call->began_us = clock_mono_us();
    call->needs_ack = worker_is_resumable(p);
    p->os.work_since_us = p->active.first->began_us;
    call->same_bucket = p->buckets[id % CALL_BUCKETS];
    p->buckets[id % CALL_BUCKETS] = call;
}

void calls_begin(struct worker_process *p)
{
    bool room = true; /* isolated calls keep their order, and others pass them */
    for (struct worker_call *call = p->queued.first, *next; p->ready && call != NULL; call = next) {
        next = call->next;
        if (p->draining && !p->on_demand) {
            call->ops->lost(call, &(struct worker_loss){.detail = "the worker is stopping"});
            continue;
        }
        if (congestion_holds(p))
            return;
        if (call->is_run && worker_is_full(call))
            continue;
        room = room && (call->isolation == 0 || has_room(p, call));
        if (call->isolation > 0 && !room)
            continue;
        detach(&p->queued, call);
        calls_activate(p, call, ++p->last_id);
        call->ops->begin(call);
    }
}

struct worker_call *calls_find(const struct worker_process *p, uint64_t id)
{
    struct worker_call *call = p->buckets[id % CALL_BUCKETS];
    while (call != NULL && call->id != id)
        call = call->same_bucket;
    return call;
}

void calls_tick(struct worker_process *p, int64_t now_us)
{
    struct worker_call *const heads[] = {p->active.first, p->queued.first};
    for (size_t i = 0; i < COUNT_OF(heads); i++)
        for (struct worker_call *call = heads[i], *next; call != NULL; call = next) {
            next = call->next;
            call->ops->tick(call, now_us);
        }
}

void calls_lose(struct worker_process *p, const struct worker_call_ops *ops, uint64_t bytes_read,
                const char *detail)
{
    bool alive = ops != NULL || worker_listens(p->worker) || worker_is_plugin(p->worker);
    struct worker_loss loss = {.detail = detail, .alive = alive};
    loss.stopping = p->peer.leave_us != 0;
    size_t active = p->active.n, isolated = count_isolated(p);
    struct worker_call *const heads[] = {p->active.first, p->queued.first};
    for (size_t i = 0; i < COUNT_OF(heads); i++)
        for (struct worker_call *call = heads[i], *next; call != NULL; call = next) {
            next = call->next;
            loss.delivered = call->id != 0 && call->offset < bytes_read;
            loss.calls = call->isolation > 0 ? isolated : active;
            loss.silence = p->heartbeat.silence;
            if (loss.silence == SILENCE_THIS_CALL) /* it clears the others */
                loss.calls = call->id == p->heartbeat.blocker;
            if (ops != NULL && call->ops != ops)
                continue;
            call->needs_ack = false; /* the worker may still bring its result to another pod */
            call->ops->lost(call, &loss);
        }
}
