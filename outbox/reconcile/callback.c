// outbox/reconcile/callback.c: what a remote says later over HTTP. Thread `callbacks` asks the
// ledger, one at a time: a callback is rare, and whoever brings one waits for a moment only.
#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
#include "outbox/reconcile/completion_int.h"
#include "schemas/messages/completion.h"

enum { ANSWER_WAIT_MS = 1000 };

struct callback {
    struct arena *arena; // of the fact
    struct ledger_fact fact;
    enum outcome outcome; // when it is done
    bool done;
    bool left; // nobody waits for it any more: the thread frees it
};

struct inbound {
    struct outbox *outbox;
    struct fence *lane; // the thread's
    pthread_t thread;
    struct lock lock; // over what follows
    struct condition changed;
    struct callback *asked; // NULL: the thread is free
    bool ending;
};

static void callback_free(struct callback *c)
{
    arena_free(c->arena);
    free(c);
}

static enum outcome converge(struct inbound *in, struct callback *c)
{
    struct ledger_recorded *rows = NULL;
    size_t n = 0;
    enum outcome outcome = ledger_converge(in->lane, &c->fact, 1, c->arena, &rows, &n);
    if (outcome == OUTCOME_OK && n == 1) {
        outcome = rows[0].outcome;
        converged_note("completion", &c->fact, &rows[0]);
        converged_wake(in->outbox, rows, n, c->arena);
        relay_notify(in->outbox->relay);
    }
    completion_count("http", outcome_word(outcome));
    return outcome;
}

static void *callbacks_thread(void *argument)
{
    struct inbound *in = argument;
    lock_take(&in->lock);
    for (;;) {
        struct callback *c = in->asked;
        if (c == NULL && in->ending) {
            break;
        }
        if (c == NULL) {
            (void)condition_wait_until(&in->changed, &in->lock, CLOCK_FOREVER);
            continue;
        }
        lock_drop(&in->lock);
        enum outcome outcome = converge(in, c);
        lock_take(&in->lock);
        c->outcome = outcome;
        c->done = true;
        in->asked = NULL;
        if (c->left) {
            callback_free(c);
        }
        condition_broadcast(&in->changed);
    }
    lock_drop(&in->lock);
    return NULL;
}

struct inbound *inbound_open(struct outbox *outbox)
{
    struct inbound *in = memory_new(1, sizeof *in);
    in->outbox = outbox;
    lock_init(&in->lock);
    condition_init(&in->changed);
    CHECK(fence_open(outbox->config, "callbacks", 0, &in->lane) == OUTCOME_OK);
    outbox_thread(&in->thread, "callbacks", callbacks_thread, in);
    return in;
}

void inbound_close(struct inbound *in)
{
    if (in == NULL) {
        return;
    }
    lock_take(&in->lock);
    in->ending = true;
    condition_broadcast(&in->changed);
    lock_drop(&in->lock);
    thread_join(in->thread);
    fence_close(in->lane);
    condition_destroy(&in->changed);
    lock_destroy(&in->lock);
    free(in);
}

// Gives the callback away. A late one is carried out all the same, and nobody is told.
static enum outcome ask(struct inbound *in, struct callback *c)
{
    int64_t deadline = clock_deadline_us(ANSWER_WAIT_MS * CLOCK_MS);
    LOCK_SCOPE(&in->lock);
    if (in->asked != NULL) {
        callback_free(c);
        completion_count("http", outcome_word(OUTCOME_BUSY));
        return OUTCOME_BUSY;
    }
    in->asked = c;
    condition_broadcast(&in->changed);
    while (!c->done && condition_wait_until(&in->changed, &in->lock, deadline)) {
    }
    if (!c->done) {
        c->left = true;
        return OUTCOME_DB_UNKNOWN;
    }
    enum outcome outcome = c->outcome;
    callback_free(c);
    return outcome;
}

enum outcome outbox_complete(struct outbox *outbox, struct span body, struct span by,
                             struct text *ret_said)
{
    struct callback *c = memory_new(1, sizeof *c);
    struct completion completion;
    struct span why = SPAN_NULL;
    c->arena = arena_new();
    if (!completion_decode(arena_dup(c->arena, body), c->arena, &completion, &why)) {
        completion_count("http", "invalid");
        text_add_span(ret_said, why);
        callback_free(c);
        return OUTCOME_INVALID;
    }
    c->fact = completion_fact(outbox->config, &completion, arena_dup(c->arena, by), c->arena);
    enum outcome outcome = ask(outbox->inbound, c);
    text_add_str(ret_said, outcome_sentence(outcome));
    return outcome;
}
