// outbox/dispatch/dispatcher.c: thread `dispatch`. One loop carries all requests: takes claimed
// operations from the queue, starts them, moves all of them on. It has no database connection and
// waits for nothing but the network.
#include "outbox/adapters/adapter.h"

#include "base/clock.h"
#include "outbox/adapters/exec_int.h"
#include "outbox/adapters/mcp/mcp_int.h"

enum { TAKEN_AT_ONCE = 256 };

// Without its credential, a service could refuse the call for good.
static void send_call(struct dispatch *d)
{
    const char *problem = config_tool_credential_problem(d->tool->config, d->arena);
    if (problem != NULL) {
        dispatch_not_sent(d, "unauthorized", problem);
    } else {
        adapter_of(d->tool->config)->send(d);
    }
}

static void start_claimed(struct outbox *outbox)
{
    void *taken[TAKEN_AT_ONCE];
    size_t n;
    while ((n = queue_pop_many(outbox->to_dispatch, taken, TAKEN_AT_ONCE, 0)) > 0) {
        for (size_t i = 0; i < n; i++) {
            struct dispatch *d = taken[i];
            if (policy_admit(d)) {
                send_call(d);
            }
        }
        http_client_poll(outbox->http, 0);
        broker_producer_poll(outbox->producer, 0); // that poll may have taken its wake-up
    }
}

static void refuse_claimed(struct outbox *outbox)
{
    for (struct dispatch *d; (d = queue_pop(outbox->to_dispatch, 0)) != NULL;) {
        dispatch_not_sent(d, "stopped", "the pod stopped before the request was sent");
    }
}

// What may have been sent is waited for within the grace period; what was not written goes back at
// once.
static void drain(struct outbox *outbox)
{
    http_client_stop_sending(outbox->http);
    refuse_claimed(outbox);
    int64_t until = atomic_load(&outbox->grace_until_us);
    mcp_begin_stop(outbox->mcp, until);
    while (http_client_in_flight(outbox->http) > 0) {
        int64_t left = until - clock_mono_us();
        if (left <= 0) {
            break;
        }
        http_client_poll(outbox->http, left);
    }
    http_client_cancel(outbox->http);
    worker_tools_drain(outbox, until);
    programs_stop(outbox->programs, until);
    outbox->programs = NULL;
    mcp_end(outbox->mcp);
    outbox->mcp = NULL;
}

void *dispatch_thread(void *argument)
{
    struct outbox *outbox = argument;
    while (!atomic_load(&outbox->stop_dispatching)) {
        broker_producer_poll(outbox->producer, 0);
        start_claimed(outbox);
        http_client_poll(outbox->http, CLOCK_SECOND); // http_client_wake ends it: work, or stop
    }
    drain(outbox);
    queue_close(outbox->to_settle);
    return NULL;
}
