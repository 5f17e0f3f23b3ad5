/* Lists the worker processes for holdfast status and the console. */
#include "base/clock.h"
#include "base/metric.h"
#include "schemas/protect/seal_text.h"
#include "worker/worker_int.h"

enum { LISTED_STUCK = 20, LISTED_EXECUTING = 200, LISTED_STEPS = 20, BRIEF_STEP_MS = 5000 };

#define MAX_STEP_MS (INT64_C(366) * 86400 * 1000)

static const char *state_of(const struct worker_process *p)
{
    return p->peer.evicted                                         ? "disconnected"
           : p->heartbeat.silent                                   ? "unresponsive"
           : !p->draining                                          ? "serving"
           : p->peer.role == PEER_STANDBY                          ? "standby"
           : worker_listens(p->worker) && p->peer.role == PEER_NEW ? "starting"
                                                                   : "stopping";
}

struct describing {
    struct json_builder *b;
    const struct seal *seal;
    struct arena *arena;
};

static void put_time(struct json_builder *b, struct json_node *o, const char *key, int64_t us)
{
    char text[CLOCK_TEXT_SIZE];
    json_put_text(b, o, key, span_of(clock_format(us, text)));
}

/* Adds those of the worker's `listed` steps that belong to the call and began before `before_us`.
 * Returns the start of the oldest, or 0. */
static int64_t put_steps(const struct describing *d, const struct worker_call *call,
                         const struct json_value *listed, int64_t before_us, struct json_node *run)
{
    struct json_node *steps = NULL;
    int64_t oldest_us = 0;
    size_t n = 0;
    for (struct json_iter it = json_iter(listed);
         json_next(&it) && it.index < LISTED_EXECUTING && n < LISTED_STEPS;) {
        int64_t id, attempt, ms;
        if (!json_integer(json_get(it.value, "id"), &id) || (uint64_t)id != call->id)
            continue;
        struct span name = json_text(json_get(it.value, "name"));
        if (name.n == 0 || !json_integer(json_get(it.value, "attempt"), &attempt) ||
            !json_integer(json_get(it.value, "ms"), &ms) || ms < 0 || ms > MAX_STEP_MS)
            continue;
        int64_t since_us = call->process->heartbeat.steps_us - ms * CLOCK_MS;
        if (since_us > before_us)
            continue;
        struct json_node *step = json_new_object(d->b);
        json_put_text(d->b, step, "name", seal_text(d->seal, name, d->arena));
        json_put_integer(d->b, step, "attempt", attempt);
        put_time(d->b, step, "since", since_us);
        steps = steps != NULL ? steps : json_new_array(d->b);
        json_push(d->b, steps, step);
        oldest_us = n++ == 0 || since_us < oldest_us ? since_us : oldest_us;
    }
    if (steps != NULL)
        json_put_node(d->b, run, "steps", steps);
    return oldest_us;
}

/* Leaves out brief steps, so that they do not change the pod's report. See executing_runs(). */
static void put_executing(const struct describing *d, const struct worker_process *p,
                          struct json_node *o)
{
    const struct json_value *pong = NULL;
    struct json_error error;
    if (p->heartbeat.steps.n > 0)
        CHECK(json_parse(text_span(&p->heartbeat.steps), NULL, d->arena, &pong, &error));
    struct json_builder *b = d->b;
    struct json_node *list = json_new_array(b), *run = json_new_object(b);
    int64_t before_us = clock_wall_us() - BRIEF_STEP_MS * CLOCK_MS;
    size_t n = 0;
    for (const struct worker_call *call = p->active.first; call != NULL && n < LISTED_EXECUTING;
         call = call->next) {
        if (call->executing_us == 0)
            continue;
        int64_t since_us = put_steps(d, call, json_get(pong, "steps"), before_us, run);
        if (since_us == 0 && call->executing_us > before_us)
            continue;
        char id[UUID_TEXT_SIZE], worker[WORKER_BUILD_SIZE];
        (void)worker_place(call, worker);
        json_put_text(b, run, "run_id", span_of(uuid_format(call->run_id, id)));
        put_time(b, run, "since", since_us != 0 ? since_us : call->executing_us);
        if (call->progress_us != 0)
            put_time(b, run, "progress_at", call->progress_us);
        json_put_text(b, run, "worker", span_of(worker));
        json_push(b, list, run);
        run = json_new_object(b);
        n++;
    }
    if (n > 0)
        json_put_node(b, o, "executing", list);
}

static struct json_node *describe(const struct describing *d, const struct worker_process *p)
{
    struct json_builder *b = d->b;
    const struct worker_build *build = p->build;
    struct json_node *o = json_new_object(b), *stuck = json_new_array(b);
    size_t n = 0;
    for (const struct worker_call *call = p->active.first; call != NULL; call = call->next)
        if (call->stuck == STUCK_REPLACE && n++ < LISTED_STUCK)
            json_push(b, stuck, json_new_text(b, call->stuck_task));
    json_put_text(b, o, "service",
                  span_of(build->service[0] != '\0' ? build->service : build->section->name));
    json_put_text(b, o, "build", span_of(build->id));
    json_put_text(b, o, "process", span_of(p->name));
    json_put_text(b, o, "state", span_of(state_of(p)));
    json_put_node(b, o, "slots", p->slots > 0 ? json_new_integer(b, p->slots) : json_new_null(b));
    json_put_integer(b, o, "runs", p->active.runs);
    json_put_integer(b, o, "calls", (int64_t)p->active.n - p->active.runs);
    json_put_node(b, o, "stuck", stuck);
    if (p->heartbeat.silent)
        json_put_integer(b, o, "silent_ms", (clock_mono_us() - p->heartbeat.ping_us) / CLOCK_MS);
    put_executing(d, p, o);
    return o;
}

struct json_node *workers_describe(struct workers *all, const struct seal *seal,
                                   struct json_builder *b)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct describing d = {b, seal, arena};
    struct json_node *list = json_new_array(b);
    size_t stuck = 0;
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker_process *p = all->processes; p < all->processes + all->process_n; p++)
        if (p->ready || p->peer.evicted) {
            json_push(b, list, describe(&d, p));
            stuck += worker_is_resumable(p) ? replace_count_stuck(p, STUCK_REPLACE) : 0;
        }
    metric_set(METRIC_WORKER_STUCK, NO_LABELS, (double)stuck);
    return list;
}
