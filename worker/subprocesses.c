/* Ends the subprocesses of interrupted attempts, which would go on beside the next one or an undo.
 */
#include "base/clock.h"
#include "worker/worker_int.h"

/* An SDK reports an interruption when it has signalled a subprocess, which then takes time to exit.
 */
#define ORPHANS_US (2 * CLOCK_SECOND)

static bool is_started_by_pod(const struct worker_process *p)
{
    return supervised_running(&p->os) && p->os.pid > 0;
}

void subprocesses_mark(struct worker_process *p)
{
    if (!is_started_by_pod(p) || p->os.work_since_us == 0)
        return;
    supervised_find_groups(&p->os);
    process_groups_add_orphans(&p->os.groups, p->id_variable, p->os.work_since_us);
}

void subprocesses_tick(struct worker_process *p, int64_t now_us)
{
    if (now_us < p->orphans_until_us && is_started_by_pod(p))
        process_groups_kill_orphans(&p->os.child, p->id_variable, p->orphans_since_us);
}

void worker_kill_orphans(const struct worker_call *call)
{
    struct worker_process *p = call->process;
    if (p == NULL || call->id == 0)
        return;
    int64_t now_us = clock_mono_us();
    bool searching = now_us < p->orphans_until_us;
    if (!searching || call->began_us < p->orphans_since_us)
        p->orphans_since_us = call->began_us;
    p->orphans_until_us = now_us + ORPHANS_US;
    if (!searching) /* during many timeouts, the ticks are enough */
        subprocesses_tick(p, now_us);
}
