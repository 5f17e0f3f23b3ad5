// Renews the claims of calls that wait behind large responses.
//
// Such a call would otherwise be reported as unknown, or sent again, although its server has
// responded. The pod's own deadlines for sending do not move.
#include "outbox/dispatch/dispatch_int.h"

#include "base/clock.h"

enum { BATCH = 256 };

static struct lock lock = LOCK_INIT;
static LIST_HEAD(, dispatch) held;
static size_t held_n;

void renewal_add(struct dispatch *d)
{
    LOCK_SCOPE(&lock);
    LIST_INSERT_HEAD(&held, d, held);
    held_n++;
}

void renewal_remove(struct dispatch *d)
{
    LOCK_SCOPE(&lock);
    LIST_REMOVE(d, held);
    held_n--;
}

static size_t ending_before(const struct outbox *outbox, int64_t before_us, struct arena *arena,
                            struct ledger_record **ret)
{
    LOCK_SCOPE(&lock);
    *ret = arena_array(arena, held_n + 1, sizeof **ret);
    size_t n = 0;
    for (const struct dispatch *d = LIST_FIRST(&held); d != NULL; d = LIST_NEXT(d, held)) {
        if (d->outbox == outbox && dispatch_until_us(d) < before_us) {
            (*ret)[n++] = (struct ledger_record){
                .operation_id = arena_dup(arena, d->claim.operation_id),
                .owner = arena_dup(arena, d->owner),
                .revision = d->claim.revision,
                .attempt = d->claim.attempt,
            };
        }
    }
    return n;
}

int64_t renewal_run(const struct outbox *outbox, struct fence *lane)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    int64_t ttl_ms = outbox->config->dispatch.claim_ttl_ms;
    struct ledger_record *claims = NULL;
    size_t n = ending_before(outbox, clock_deadline_us(ttl_ms * CLOCK_MS / 2), arena, &claims);
    for (size_t at = 0; at < n; at += BATCH) {
        // If this fails, the results are recorded as late ones.
        (void)!ledger_renew_claims(lane, claims + at, n - at < BATCH ? n - at : BATCH, ttl_ms,
                                   arena);
    }
    return clock_deadline_us(ttl_ms * CLOCK_MS / 6);
}
