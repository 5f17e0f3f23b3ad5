// outbox/adapters/mcp/mcp_tool.c: thread `mcp`: tools of kind mcp. It takes claims from thread
// dispatch and questions from thread reconcile, for a task is known to the server (or the child)
// that made it.
#include "outbox/adapters/mcp/mcp_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/stop_point.h"

enum { CHILD_GRACE_MS = 1000 };

struct mcp {
    struct outbox *outbox;
    pthread_t thread;
    struct mcp_engine engine;
    struct queue *asked; // struct mcp_job
    atomic_bool stop;
    _Atomic int64_t until_us;
};

// stop is looked at once a turn, before the queue: whatever was handed over before it is refused or
// taken.
static void take_asked(struct mcp *mcp, bool stop)
{
    for (struct mcp_job *job; (job = queue_pop(mcp->asked, 0)) != NULL;) {
        if (stop) {
            job->refused(job, "stopped", "the pod stopped before the request was sent", "");
        } else {
            mcp_server_take(mcp_engine_server(&mcp->engine, job->tool), job);
        }
    }
    STOP_POINT("mcp.asked_taken");
    if (stop) {
        mcp_engine_stop_sending(&mcp->engine);
    }
}

static bool is_idle(struct mcp *mcp)
{
    return mcp->engine.flying == 0 || clock_mono_us() >= atomic_load(&mcp->until_us);
}

static void *mcp_thread(void *argument)
{
    struct mcp *mcp = argument;
    for (;;) {
        bool stop = atomic_load(&mcp->stop);
        take_asked(mcp, stop);
        if (stop && is_idle(mcp)) {
            break;
        }
        int64_t wait_us = CLOCK_SECOND;
        if (stop) {
            int64_t left_us = atomic_load(&mcp->until_us) - clock_mono_us();
            wait_us = left_us < wait_us ? left_us : wait_us;
        }
        mcp_engine_turn(&mcp->engine, wait_us);
    }
    mcp_engine_close(&mcp->engine, CHILD_GRACE_MS * CLOCK_MS);
    return NULL;
}

struct mcp *mcp_open(struct outbox *outbox)
{
    struct mcp *mcp = memory_new(1, sizeof *mcp);
    mcp->outbox = outbox;
    mcp->asked = queue_new((size_t)outbox->config->dispatch.max_in_flight);
    if (!mcp_engine_open(outbox->config, (size_t)outbox->config->dispatch.max_in_flight,
                         &mcp->engine)) {
        queue_free(mcp->asked);
        free(mcp);
        return NULL;
    }
    mcp->engine.oauth = outbox->oauth;
    outbox_thread(&mcp->thread, "mcp", mcp_thread, mcp);
    return mcp;
}

static void ask(struct mcp *mcp, struct mcp_job *job)
{
    CHECK(queue_force_push(mcp->asked, job));
    http_client_wake(mcp->engine.http);
}

void mcp_ask(struct mcp *mcp, struct question *q)
{
    ask(mcp, mcp_question_job(q));
}

void mcp_begin_stop(struct mcp *mcp, int64_t until_us)
{
    if (mcp != NULL) {
        atomic_store(&mcp->until_us, until_us);
        atomic_store(&mcp->stop, true);
        http_client_wake(mcp->engine.http);
    }
}

void mcp_end(struct mcp *mcp)
{
    if (mcp != NULL) {
        thread_join(mcp->thread);
        queue_free(mcp->asked);
        free(mcp);
    }
}

static void mcp_tool_send(struct dispatch *d)
{
    struct mcp_job *job = mcp_call_job(d);
    if (job != NULL) {
        ask(d->outbox->mcp, job);
    }
}

const struct adapter mcp_adapter = {.kind = "mcp", .send = mcp_tool_send};
