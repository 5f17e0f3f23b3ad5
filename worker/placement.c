/* Chooses a process for a call by the recent errors of each. */
#include "worker/placement.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"

#define LAPSE_US (10 * CLOCK_SECOND)
#define TRIAL_US CLOCK_SECOND
#define CALL_TRIAL_LEAST_US (5 * CLOCK_SECOND)
#define CALL_TRIAL_MOST_US (60 * CLOCK_SECOND)
enum { SUSPECT_ERRORS = 5, STREAKS = 256, RUNS = 4096 };

struct streak {
    struct place at;
    int errors;
    int64_t since_us, until_us, trial_us;
};

struct failed_run {
    struct uuid id;
    const struct worker_process *process;
    unsigned errors;
};

/* Both tables overwrite entries. Forgetting one costs at most a few attempts in the wrong place. */
struct placement {
    struct lock lock;
    _Atomic int64_t until_us; /* of the latest streak */
    struct streak streaks[STREAKS];
    struct failed_run runs[RUNS];
};

struct placement *placement_new(void)
{
    struct placement *p = memory_new(1, sizeof(*p));
    lock_init(&p->lock);
    return p;
}

void placement_free(struct placement *p)
{
    lock_destroy(&p->lock);
    free(p);
}

static struct failed_run *slot_of(struct placement *p, struct uuid id)
{
    return &p->runs[((id.b[14] * 256) + id.b[15]) % RUNS];
}

static bool has_subject(const struct streak *s, struct place of)
{
    return s->at.is_call == of.is_call && strcmp(s->at.handler, of.handler) == 0;
}

static int64_t trial_interval_us(const struct streak *s, int64_t now_us)
{
    return s->at.is_call ? MIN(MAX(now_us - s->since_us, CALL_TRIAL_LEAST_US), CALL_TRIAL_MOST_US)
                         : TRIAL_US;
}

static struct streak *streak_of(struct placement *p, struct place at, int64_t now_us)
{
    if (at.handler == NULL || now_us >= p->until_us)
        return NULL;
    for (struct streak *s = p->streaks; s < p->streaks + STREAKS; s++)
        if (s->at.process == at.process && now_us < s->until_us && has_subject(s, at))
            return s;
    return NULL;
}

void placement_note_error(struct placement *p, struct place at, bool first, int64_t now_us)
{
    LOCK_SCOPE(&p->lock);
    struct failed_run *run = slot_of(p, at.run_id);
    *run = (struct failed_run){at.run_id, at.process, run->errors + 1};
    if (!first)
        return;
    struct streak *s = streak_of(p, at, now_us);
    if (s == NULL) {
        s = p->streaks;
        for (struct streak *other = s; other < p->streaks + STREAKS; other++)
            s = other->until_us < s->until_us ? other : s;
        *s = (struct streak){.since_us = now_us};
    }
    s->at = at;
    s->errors += s->errors < SUSPECT_ERRORS;
    s->trial_us = now_us + trial_interval_us(s, now_us);
    s->until_us = (at.is_call ? s->trial_us : now_us) + LAPSE_US;
    p->until_us = MAX(p->until_us, s->until_us);
}

void placement_note_success(struct placement *p, struct place at, int64_t now_us)
{
    if (now_us >= p->until_us)
        return;
    LOCK_SCOPE(&p->lock);
    struct streak *s = streak_of(p, at, now_us);
    if (s != NULL)
        s->until_us = 0;
}

size_t placement_choose(struct placement *p, struct place run, unsigned affinity,
                        const struct candidate *candidates, size_t n, int64_t now_us)
{
    enum { FAILED_HERE = 1, FULL = 2, SUSPECT = 4, WORST = 8 };
    LOCK_SCOPE(&p->lock);
    const struct failed_run *last = slot_of(p, run.run_id);
    bool failed = run.handler != NULL && last->process != NULL && uuid_eq(last->id, run.run_id);
    /* Each error moves the run on by one, so that it visits every process. */
    size_t first = (affinity + (failed ? last->errors : 0)) % n, best = first;
    int least = WORST;
    struct streak *chosen = NULL;
    for (size_t k = 0; k < n; k++) {
        size_t i = (first + k) % n;
        run.process = candidates[i].process;
        struct streak *s = streak_of(p, run, now_us);
        bool suspect = s != NULL && s->errors == SUSPECT_ERRORS && (failed || now_us < s->trial_us);
        int cost = (suspect ? SUSPECT : 0) + (candidates[i].free_slots <= 0 ? FULL : 0) +
                   (failed && last->process == run.process ? FAILED_HERE : 0);
        if (cost < least ||
            (cost == least && candidates[i].free_slots > candidates[best].free_slots)) {
            least = cost;
            best = i;
            chosen = s;
        }
        if (k == 0 && cost == 0)
            break;
    }
    if (chosen != NULL)
        chosen->trial_us = now_us + trial_interval_us(chosen, now_us);
    return best;
}

size_t placement_suspects(struct placement *p, struct place of, int64_t now_us, bool *ret_trial)
{
    size_t n = 0;
    *ret_trial = false;
    if (now_us >= p->until_us)
        return 0;
    LOCK_SCOPE(&p->lock);
    for (const struct streak *s = p->streaks; s < p->streaks + STREAKS; s++)
        if (s->at.build == of.build && s->errors == SUSPECT_ERRORS && now_us < s->until_us &&
            has_subject(s, of)) {
            n++;
            *ret_trial |= now_us >= s->trial_us;
        }
    return n;
}
