#include "outbox/dispatch/calling_runs_int.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "base/memory.h"

struct call_count {
    struct uuid run_id; // first, so that an ID can be the key of a search
    size_t calls;
};

static int by_run(const void *left, const void *right)
{
    return memcmp(left, right, sizeof(struct uuid));
}

static struct call_count *find(struct calling_runs *runs, struct uuid run_id)
{
    struct call_count **node = (struct call_count **)tfind(&run_id, &runs->counts, by_run);
    return node != NULL ? *node : NULL;
}

void calling_runs_init(struct calling_runs *runs)
{
    *runs = (struct calling_runs){};
    lock_init(&runs->lock);
}

void calling_runs_destroy(struct calling_runs *runs)
{
    tdestroy(runs->counts, free);
    lock_destroy(&runs->lock);
}

void calling_runs_add(struct calling_runs *runs, struct uuid run_id)
{
    LOCK_SCOPE(&runs->lock);
    struct call_count *count = find(runs, run_id);
    if (count == NULL) {
        count = memory_new(1, sizeof(*count));
        count->run_id = run_id;
        CHECK(tsearch(count, &runs->counts, by_run) != NULL);
    }
    count->calls++;
}

void calling_runs_remove(struct calling_runs *runs, struct uuid run_id)
{
    LOCK_SCOPE(&runs->lock);
    struct call_count *count = find(runs, run_id);
    CHECK(count != NULL);
    if (--count->calls > 0)
        return;
    tdelete(count, &runs->counts, by_run);
    free(count);
}

bool calling_runs_has(struct calling_runs *runs, struct uuid run_id)
{
    LOCK_SCOPE(&runs->lock);
    return find(runs, run_id) != NULL;
}
