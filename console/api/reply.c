// Waits for the reply to a signal that has been stored.
#include "console/api/api_int.h"

#include <poll.h>

#include "admin/live.h"
#include "base/clock.h"

enum { DEFAULT_TIMEOUT_MS = 10000, SHORTEST_POLL_MS = 10, LONGEST_POLL_MS = 500 };

static struct admin_reply search_once(const struct api_readers *readers, struct arena *arena,
                                      struct admin_reply_search *search)
{
    struct admin *admin =
        api_sessions_acquire(readers->sessions, &(struct api_call){.arena = arena});
    if (admin == NULL)
        return (struct admin_reply){.outcome = OUTCOME_BUSY,
                                    .error = "all database sessions are busy; retry"};
    struct admin_reply found = admin_find_reply(admin, search);
    api_sessions_release(readers->sessions, admin);
    return found;
}

void api_await_reply(struct api_call *call, struct api_readers *readers)
{
    struct admin_reply_search search = {.tenant = value_text(call->params, "tenant"),
                                        .task = value_text(call->params, "task_id"),
                                        .signal_id = value_text(call->body, "signal_id")};
    int64_t timeout_ms = 0, started_us = clock_mono_us();
    if (!json_integer(json_get(call->body, "timeout_ms"), &timeout_ms))
        timeout_ms = DEFAULT_TIMEOUT_MS;
    // The signal is stored, so a full server answers "waiting" instead of refusing.
    if (atomic_fetch_add(&readers->open, 1) >= readers->cfg->api.max_readers)
        timeout_ms = 0;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct admin_reply found;
    for (;;) {
        arena_reset(arena);
        found = search_once(readers, arena, &search);
        int64_t waited_ms = (clock_mono_us() - started_us) / CLOCK_MS;
        if (found.outcome != OUTCOME_WAITING || waited_ms >= timeout_ms ||
            atomic_load(&readers->stopping) || http_server_is_closed(call->request))
            break;
        int64_t pause_ms = SHORTEST_POLL_MS + waited_ms / 8;
        poll(NULL, 0, (int)(pause_ms < LONGEST_POLL_MS ? pause_ms : LONGEST_POLL_MS));
    }
    atomic_fetch_sub(&readers->open, 1);
    call->then = NULL;
    api_respond(call, found);
}
