/* Limits the size of the waiting runs that a process keeps in memory. An SDK limits only their
 * number, because it does not measure its messages. */
#include <stdlib.h>

#include "base/memory.h"
#include "base/transit.h"
#include "worker/worker_int.h"

struct kept_run {
    struct kept_run *older;
    struct uuid run_id;
    size_t bytes;
};

static void drop(struct kept_run **link)
{
    struct kept_run *run = *link;
    *link = run->older;
    free(run);
}

static void forget_oldest(struct worker_process *p, size_t limit)
{
    size_t total = p->kept->bytes;
    for (struct kept_run **link = &p->kept->older; *link != NULL;) {
        total += (*link)->bytes;
        if (total <= limit) {
            link = &(*link)->older;
            continue;
        }
        char id[UUID_TEXT_SIZE];
        struct text body CLEANUP(text_free) = TEXT_EMPTY;
        text_addf(&body, "{\"run_id\":\"%s\"}", uuid_format((*link)->run_id, id));
        calls_write(p, ++p->last_id, "forget", text_span(&body));
        drop(link);
    }
}

void worker_note_kept(struct worker_call *call, struct uuid run_id, size_t bytes)
{
    struct worker_process *p = call->process;
    struct kept_run **link = &p->kept;
    while (*link != NULL && !uuid_eq((*link)->run_id, run_id))
        link = &(*link)->older;
    if (*link != NULL)
        drop(link);
    if (bytes < VALUE_LARGE_BYTES)
        return;
    struct kept_run *run = memory_new(1, sizeof(*run));
    *run = (struct kept_run){p->kept, run_id, bytes};
    p->kept = run;
    forget_oldest(p, (size_t)p->worker->all->base->pool.max_context_bytes);
}

void kept_clear(struct worker_process *p)
{
    while (p->kept != NULL)
        drop(&p->kept);
}
