// K: records that nobody can use, and a handler that takes its worker with it.
#include <string.h>

#include "base/clock.h"
#include "drill/drill_int.h"

static const char run_of_task[] = "select status from agent_runs where task_id = '%s'";

static bool put_poison(struct letter *l, const char *key)
{
    static const char bomb[] = "\xc1\xff\x00", huge[] = "\xdd\xff\xff\xff\xff";
    static const char *const texts[] = {
        "this is no JSON",
        "{\"task_id\":\"nul\",\"handler\":\"plan\",\"input\":{\"a\":\"\\u0000\"}}",
        "{\"task_id\":\"typo\",\"handler\":\"plan\",\"inptu\":{}}",
        "{\"task_id\":\"big\",\"handler\":\"plan\",\"input\":{\"n\":1e999}}",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        if (!record_put(l, "tasks", key, span_of(texts[i])))
            return false;
    return record_put(l, "tasks", key, (struct span){bomb, sizeof bomb - 1}) &&
           record_put(l, "tasks", key, (struct span){huge, sizeof huge - 1});
}

static bool waits_for_end(struct letter *l, struct drill_pod *pod, double limit_s)
{
    int64_t deadline = clock_deadline_us((int64_t)(limit_s * 1e6));
    while (!pod_ended(pod))
        if (clock_mono_us() > deadline || !drill_nap(l->drill, 50 * CLOCK_MS))
            return letter_unreached(l, "the handler did not kill %s", pod->name);
    letter_step(l, "the handler has killed its pod %s", pod->name);
    return true;
}

// What the dead letters of put_poison() say.
static const struct {
    const char *reason;
    int64_t n;
} quarantined[] = {
    {"not_json", 3}, {"bad_text", 1}, {"unknown_field", 1}, {"bad_number", 1}};

static bool quarantine(struct letter *l, const char *key, const char *reason, int64_t wanted)
{
    int64_t seen = 0, deadline = clock_deadline_us(20 * CLOCK_SECOND);
    while ((seen = records_count(l, "dead-letters", key, reason)) < wanted &&
           clock_mono_us() < deadline)
        if (!drill_nap(l->drill, 200 * CLOCK_MS))
            return letter_unreached(l, "the drill was interrupted");
    // One that is delivered again has another letter.
    return letter_asserts(l, seen >= wanted,
                          arena_printf(l->drill->arena, "dead letters with %s", reason),
                          arena_printf(l->drill->arena, "at least %lld", (long long)wanted),
                          arena_printf(l->drill->arena, "%lld", (long long)seen));
}

static bool undecodable(struct letter *l)
{
    struct drill_pod *pod;
    const char *before = task_of(l, "before"), *after = task_of(l, "after");
    const char *key =
        task_of(l, "bad");             // a fresh group may send earlier letters' bad records again
    const char *behind = arena_printf( // of the same key, and so of the same partition
        l->drill->arena, "{\"task_id\":\"%s\",\"handler\":\"plan\",\"input\":{\"steps\":[]}}",
        after);
    if (!pod_up(l, &pod, (const char *const[]){NULL}) ||
        !submit(l, before, "plan", "", "{\"steps\":[]}") || !put_poison(l, key) ||
        !record_put(l, "tasks", key, span_of(behind)))
        return false;
    must(l, "the preceding record", "succeeded", 30, run_of_task, before);
    must(l, "the following record is processed", "succeeded", 30, run_of_task, after);
    for (size_t i = 0; i < COUNT_OF(quarantined); i++)
        if (!quarantine(l, key, quarantined[i].reason, quarantined[i].n))
            return false;
    return pod_end(l, pod) || letter_unreached(l, "%s did not exit cleanly", pod->name);
}

void letter_k(struct drill *d, struct letter *l)
{
    struct drill_pod *pod;
    const char *task = task_of(l, "poison"), *neighbour = task_of(l, "neighbour");
    char run[DRILL_ID];
    (void)d;
    if (!undecodable(l) || !pod_up(l, &pod, (const char *const[]){NULL}) ||
        !submit(l, task, "drill", "\"max_attempts\":2,", "{\"die\":true}") ||
        !waits_for_end(l, pod, 30) || !run_of(l, task, run) ||
        !reach(l, "the attempt was counted before user code ran", "1", 5,
               "select attempts from agent_runs where run_id = '%s'", run) ||
        !pod_up(l, &pod, (const char *const[]){NULL}) || !waits_for_end(l, pod, 40) ||
        !pod_up(l, &pod, (const char *const[]){NULL}))
        return;
    must(l, "the run fails at max_attempts", "failed attempts_exhausted", 40,
         "select r.status || ' ' || coalesce(x.failure->>'reason', x.failure->>'error', "
         "x.failure::text) from agent_runs r join run_data x using (run_id) where run_id = '%s'",
         run);
    if (!submit(l, neighbour, "plan", "", "{\"steps\":[]}"))
        return;
    must(l, "a neighbour's run", "succeeded", 40, run_of_task, neighbour);
    settles(l);
    letter_number(l, "run.failed events of the poison run", 1,
                  events_count(l, "run.failed", run, NULL));
}
