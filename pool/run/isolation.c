#include "pool/run/isolation_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"
#include "base/outage.h"

/* How long a run that is retried after a pod crash keeps suspects from starting beside it. */
#define ISOLATION_US (500 * CLOCK_MS)
#define STALL_US (15 * CLOCK_SECOND)
enum { SUSPECTS_MAX = 4096, GROUP_SPLIT = 4, SHUTDOWNS_MAX = 10 };

struct suspect {
    struct uuid run_id;
    size_t group_size;  /* 0 after the first crash, which is often no run's fault */
    unsigned shutdowns; /* since its last save */
    bool crashed;
};

struct isolation {
    struct lock lock; /* guards the next two */
    size_t retries;   /* sessions with a slot whose previous attempt was lost */
    int64_t until_us;
    size_t suspect_n;
    int64_t progress_us; /* when a suspect last crashed or was cleared */
    struct suspect suspects[SUSPECTS_MAX];
};

struct isolation *isolation_new(void)
{
    struct isolation *i = memory_new(1, sizeof(*i));
    lock_init(&i->lock);
    return i;
}

void isolation_free(struct isolation *i)
{
    lock_destroy(&i->lock);
    free(i);
}

int32_t isolation_admissible(struct isolation *i)
{
    LOCK_SCOPE(&i->lock);
    return i->retries > 0 && clock_mono_us() < i->until_us ? 0 : 1;
}

void isolation_enter(struct isolation *i, const struct session *s)
{
    if (s->attempt <= 1)
        return;
    LOCK_SCOPE(&i->lock);
    i->retries++;
    i->until_us = clock_deadline_us(ISOLATION_US);
}

bool isolation_leave(struct isolation *i, const struct session *s)
{
    if (s->attempt <= 1)
        return false;
    LOCK_SCOPE(&i->lock);
    return --i->retries == 0;
}

void isolation_extend(struct isolation *i)
{
    LOCK_SCOPE(&i->lock);
    i->until_us = clock_deadline_us(ISOLATION_US);
}

static struct suspect *find_suspect(struct isolation *i, struct uuid run_id)
{
    for (size_t k = 0; k < i->suspect_n; k++)
        if (uuid_eq(i->suspects[k].run_id, run_id))
            return &i->suspects[k];
    return NULL;
}

static void note_progress(struct isolation *i)
{
    i->progress_us = clock_mono_us();
    outage_end(OUTAGE_ISOLATION);
}

void isolation_note_waiting(const struct isolation *i, int64_t now_us)
{
    if (now_us - i->progress_us > STALL_US)
        outage_note(OUTAGE_ISOLATION, "the isolation process does not start, or another suspect "
                                      "keeps it busy; see worker.ended in the log");
}

static struct suspect *add_suspect(struct isolation *i, struct uuid run_id)
{
    struct suspect *known = find_suspect(i, run_id);
    if (known != NULL)
        return known;
    if (i->suspect_n == SUSPECTS_MAX) /* runs that moved to another pod are never cleared */
        memmove(i->suspects, i->suspects + 1, --i->suspect_n * sizeof(i->suspects[0]));
    i->suspects[i->suspect_n] = (struct suspect){.run_id = run_id};
    return &i->suspects[i->suspect_n++];
}

bool isolation_note_crash(struct isolation *i, struct uuid run_id, size_t runs)
{
    note_progress(i);
    struct suspect *s = add_suspect(i, run_id);
    if (s->crashed)
        s->group_size = (runs + GROUP_SPLIT - 1) / GROUP_SPLIT;
    s->crashed = true;
    return runs == 1;
}

bool isolation_note_shutdown(struct isolation *i, struct uuid run_id, size_t runs)
{
    return ++add_suspect(i, run_id)->shutdowns >= SHUTDOWNS_MAX &&
           isolation_note_crash(i, run_id, runs);
}

void isolation_note_save(struct isolation *i, struct uuid run_id)
{
    struct suspect *known = find_suspect(i, run_id);
    if (known != NULL)
        known->shutdowns = 0;
}

size_t isolation_group_size(struct isolation *i, struct uuid run_id)
{
    const struct suspect *known = find_suspect(i, run_id);
    return known != NULL ? known->group_size : 0;
}

void isolation_clear(struct isolation *i, struct uuid run_id)
{
    struct suspect *known = find_suspect(i, run_id);
    if (known != NULL) {
        *known = i->suspects[--i->suspect_n];
        note_progress(i);
    }
}
