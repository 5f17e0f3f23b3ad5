// outbox/adapters/mcp/mcp_late.c: what is remembered of a child's calls behind their end: who
// asked, for an answer that comes after the time-out, and which tasks are this child's.
#include "outbox/adapters/mcp/mcp_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"

enum {
    KEPT_US = 600000000, // how long an answer may be late
    KEPT_MAX = 1000,
};

struct mcp_late {
    struct mcp_late *next;
    int64_t id, started_us, until_us;
    struct dispatch *d;
};

// ---- answers after the time-out ----

static struct mcp_late *take(struct mcp_late **at)
{
    struct mcp_late *late = *at;
    *at = late->next;
    return late;
}

// Newest first; what is too old, or one too many, is at the end.
static void forget_old(struct mcp_stdio *s)
{
    int64_t now = clock_mono_us();
    size_t n = 0;
    struct mcp_late **at = &s->late;
    for (; *at != NULL && n < KEPT_MAX && now < (*at)->until_us; at = &(*at)->next) {
        n++;
    }
    while (*at != NULL) {
        dispatch_free(take(at)->d);
    }
}

void mcp_late_keep(struct mcp_exchange *x, const struct dispatch *d)
{
    struct mcp_stdio *s = &x->server->stdio;
    struct dispatch *copy = dispatch_copy(d);
    struct mcp_late *late = arena_alloc(copy->arena, sizeof *late);
    *late = (struct mcp_late){.next = s->late,
                              .id = x->id,
                              .started_us = x->started_us,
                              .until_us = clock_deadline_us(KEPT_US),
                              .d = copy};
    s->late = late;
    forget_old(s);
}

// A verified word of the remote is worth something however late it comes: the ledger decides what.
bool mcp_late_hear(struct mcp_stdio *s, int64_t id, struct span line)
{
    struct mcp_late **at = &s->late;
    while (*at != NULL && (*at)->id != id) {
        at = &(*at)->next;
    }
    if (*at == NULL) {
        return false;
    }
    struct mcp_late *late = take(at);
    struct dispatch *d = late->d;
    struct arena *own = judge_begin(d);
    line = arena_dup(d->arena, line);
    const struct evidence_output seen = {.fault = "none",
                                         .may_have_been_sent = true,
                                         .took_us = clock_mono_us() - late->started_us,
                                         .exit_code = -1,
                                         .detail = "the response arrived after timeout_ms",
                                         .output = line};
    const struct mcp_reply reply = {.may_have_been_sent = true,
                                    .whole = true,
                                    .message = mcp_response_in(line, id, d->arena),
                                    .took_us = seen.took_us,
                                    .bytes = line.n,
                                    .evidence = evidence_of_output(&seen, d->arena),
                                    .fault = seen.fault,
                                    .detail = seen.detail};
    mcp_judge(d, d->declared, &reply);
    judge_end(d, own);
    if (d->verdict == VERDICT_SUCCEEDED || d->verdict == VERDICT_FAILED_FINAL) {
        CHECK(queue_force_push(d->outbox->to_settle, d));
    } else { // as unknown as before
        dispatch_free(d);
    }
    return true;
}

// ---- tasks ----

static uint64_t hash_of(struct span operation_id, struct span id)
{
    const struct span parts[] = {operation_id, id};
    uint64_t hash = 0xcbf29ce484222325U; // FNV-1a
    for (size_t part = 0; part < COUNT_OF(parts); part++) {
        for (size_t i = 0; i < parts[part].n; i++) {
            hash = (hash ^ (unsigned char)parts[part].p[i]) * 0x100000001b3U;
        }
    }
    return hash;
}

void mcp_task_made(struct mcp_stdio *s, struct span operation_id, struct span id)
{
    if (s->tasks_n == s->tasks_room) {
        s->tasks_room = s->tasks_room == 0 ? 16 : 2 * s->tasks_room;
        s->tasks = memory_resize(s->tasks, s->tasks_room, sizeof *s->tasks);
    }
    s->tasks[s->tasks_n++] = hash_of(operation_id, id);
}

bool mcp_task_is_ours(const struct mcp_stdio *s, struct span operation_id, struct span id)
{
    uint64_t wanted = hash_of(operation_id, id);
    for (size_t i = 0; i < s->tasks_n; i++) {
        if (s->tasks[i] == wanted) {
            return true;
        }
    }
    return false;
}

void mcp_late_free(struct mcp_stdio *s)
{
    while (s->late != NULL) {
        dispatch_free(take(&s->late)->d);
    }
    free(s->tasks);
    s->tasks = NULL;
    s->tasks_n = s->tasks_room = 0;
}
