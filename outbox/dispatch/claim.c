// outbox/dispatch/claim.c: thread `claim`. Takes operations out of the ledger: those that hints
// name, and behind them, from time to time, the oldest due ones; never more than this pod can
// carry.
#include "outbox/dispatch/claim_int.h"
#include "outbox/letter_int.h"

#include "base/clock.h"
#include "base/ending.h"
#include "base/log.h"
#include "base/metric.h"
#include "outbox/dispatch/undone_int.h"
#include "base/stop_point.h"
#include "fence/calls/idle.h"

enum {
    POLL_MS = 50,          // how long a round waits for hints
    POLL_IDLE_MS = 250,    // the same with nothing in flight
    POLL_FULL_MS = 2,      // the same while there is more in the ledger than room here
    GATE_CLOSED_MS = 1000, // between looks at a closed gate
    LAST_TRIES_MS = 2000,  // at the end: for the answer of a claim whose first answer was lost
    ASK_AGAIN_MS = 20,
    BUSY_TRIES = 20,
};

int64_t claim_room(const struct outbox *outbox)
{
    int64_t room = outbox->config->dispatch.max_in_flight - (int64_t)atomic_load(&outbox->reserved);
    room -= (int64_t)atomic_load(&outbox->in_flight);
    return room > 0 && atomic_load(&outbox->can_record) ? room : 0;
}

bool claim_is_extended(const struct outbox *outbox, const struct tool *tool)
{
    return tool->config->timeout_ms >= outbox->config->dispatch.claim_ttl_ms;
}

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

// ---- one claim ----

static bool any_busy(const struct ledger_claimed *rows, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (rows[i].outcome == OUTCOME_BUSY) {
            return true;
        }
    }
    return false;
}

static void note_answer(struct claimer *c, const struct ledger_claimed *rows, size_t n)
{
    outbox_note_gate(c->outbox, n > 0 && rows[0].outcome == OUTCOME_GATE_CLOSED);
}

struct claim_retry {
    bool in_doubt;   // a response was lost
    int64_t stop_us; // the pod is stopping
    int64_t over_us; // a reachable database has been failing for as long as a claim lasts
};

// Pauses before the next try. False: there is none.
static bool may_retry(struct claimer *c, const struct ledger_claim *claim, enum outcome outcome,
                      struct claim_retry *retry)
{
    bool lost = outcome_class(outcome) == CLASS_UNKNOWN;
    retry->in_doubt |= lost;
    if (!retry->in_doubt) {
        return false;
    }
    if (lost || outcome == OUTCOME_DB_DOWN || outcome == OUTCOME_NOT_PRIMARY) {
        retry->over_us = clock_deadline_us(claim->ttl_ms * CLOCK_MS);
    }
    if (retry->stop_us == CLOCK_FOREVER && atomic_load(&c->outbox->stop_claiming)) {
        retry->stop_us = ending_cap(clock_deadline_us(LAST_TRIES_MS * CLOCK_MS));
    }
    if (clock_mono_us() > least(retry->stop_us, retry->over_us)) {
        return false;
    }
    bool broken = outcome_class(outcome) == CLASS_BUG;
    (void)!fence_again(c->lane, broken ? CLOCK_SECOND : ASK_AGAIN_MS * CLOCK_MS);
    return true;
}

// Gives back what the lost response had claimed and the repeated one no longer grants.
static void release_ungranted(struct claimer *c, const struct ledger_claim *claim,
                              const struct ledger_claimed *rows, size_t n, struct claim_retry *retry)
{
    struct span *ids = arena_array(c->arena, n + 1, sizeof *ids);
    struct db_texts ungranted = {.v = ids};
    for (size_t i = 0; i < n; i++) {
        if (rows[i].outcome == OUTCOME_TOKEN_USED || rows[i].outcome == OUTCOME_BUSY) {
            ids[ungranted.n++] = rows[i].operation_id;
        }
    }
    enum outcome outcome;
    do {
        outcome = ledger_release_claims(c->lane, claim->owner, ungranted, c->arena);
    } while (outcome != OUTCOME_OK && may_retry(c, claim, outcome, retry));
}

// A claim whose answer was lost may have taken operations: the same token is asked until it is
// answered, or those operations would become unknown without ever having been sent.
static enum outcome ask_until_answered(struct claimer *c, enum ledger_kind kind,
                                       const struct ledger_claim *claim,
                                       struct ledger_claimed **ret_rows, size_t *ret_n)
{
    struct claim_retry retry = {.stop_us = CLOCK_FOREVER, .over_us = CLOCK_FOREVER};
    int busy_tries = 0;
    enum outcome outcome;
    do {
        outcome = ledger_claim(c->lane, kind, claim, c->arena, ret_rows, ret_n);
        atomic_store(&c->outbox->ledger_connected, outcome == OUTCOME_OK);
    } while ((outcome != OUTCOME_OK || (any_busy(*ret_rows, *ret_n) && ++busy_tries < BUSY_TRIES)) &&
             may_retry(c, claim, outcome, &retry));
    if (outcome == OUTCOME_OK && retry.in_doubt) {
        release_ungranted(c, claim, *ret_rows, *ret_n, &retry);
    }
    return outcome;
}

// False: it was not sent, and settle has it.
static bool load_undone(struct dispatch *d, struct fence *lane)
{
    if (lane == NULL || d->tool->config->kind != TOOL_WORKER) {
        return true;
    }
    struct span why = undone_load(d->outbox, lane, d->tool, d->claim.operation_id,
                                  d->claim.declaration.text, d->arena, &d->undone);
    if (!span_is_null(why)) {
        dispatch_not_sent(d, "undone_call", arena_dup_text(d->arena, why));
        return false;
    }
    atomic_fetch_add(&d->tool->request_bytes, d->undone.n);
    return true;
}

void claim_set_out(struct outbox *outbox, struct fence *lane, const struct worker_build *build,
                   struct span owner, const struct ledger_claimed *row,
                   int64_t claimed_us, bool registers)
{
    struct tool *tool = tools_of_build(outbox, build, row->tool_name);
    tool = tool != NULL ? tool : tools_find(outbox, row->tool_name);
    if (tool != NULL)
        metric_add(METRIC_OPERATIONS_CLAIMED, LABELS(tool->config->name), 1);
    struct dispatch *d = dispatch_new(outbox, tool, owner, row, claimed_us);
    if (tool == NULL) { // named by a hint, and declared here when it was named: cannot be
        dispatch_not_sent(d, "no_such_tool", "this pod does not declare the tool");
    } else if (!load_undone(d, lane)) {
        return;
    } else if (outbox->config->failover.mode != FAILOVER_STRICT &&
               !span_eq_text(d->claim.capability, "safe_to_repeat")) {
        claim_ack_ask(d, registers);
    } else {
        if (registers) {
            (void)claim_publish(d, true, NULL, NULL);
        }
        dispatch_enqueue(d);
    }
}

bool claim_ask(struct claimer *c, const struct worker_build *build,
               enum ledger_kind kind, struct ledger_claim *claim,
               struct ledger_claimed **ret_rows, size_t *ret_n)
{
    claim->token = uuid_v4();
    // An owner of its own for each claim: after a promotion revision and attempt repeat, and a
    // claim that was lost must not speak for one that the new history gave out.
    char token[UUID_TEXT_SIZE];
    claim->owner = span_of(arena_printf(c->arena, "%.*s/%s%s%s", SPAN_ARG(c->outbox->session),
                                        build != NULL ? build->token : "", build != NULL ? "/" : "",
                                        uuid_format(claim->token, token)));
    int64_t asked_us = clock_mono_us();
    enum outcome outcome = ask_until_answered(c, kind, claim, ret_rows, ret_n);
    if (outcome != OUTCOME_OK) {
        if (outcome != c->told) { // once a reason: it is asked again many times a second
            log_event(LOG_WARN, "dispatch.claim_failed", LOG_OUTCOME(outcome),
                      LOG_TEXT("detail", fence_error(c->lane)));
        }
        c->told = outcome;
        return false;
    }
    c->told = OUTCOME_OK;
    note_answer(c, *ret_rows, *ret_n);
    bool any = false;
    for (size_t i = 0; i < *ret_n; i++) {
        any = any || (*ret_rows)[i].outcome == OUTCOME_CLAIMED;
    }
    if (any) {
        STOP_POINT("dispatch.after_claim");
    }
    for (size_t i = 0; i < *ret_n; i++) {
        if ((*ret_rows)[i].outcome == OUTCOME_CLAIMED) {
            claim_set_out(c->outbox, c->lane, build, claim->owner, &(*ret_rows)[i], asked_us,
                          false);
        }
    }
    return true;
}

// ---- looking without a hint ----

// Claims up to `limit` calls. True: capacity ran out, so the ledger may have more.
static bool look(struct claimer *c, enum ledger_kind kind, struct tool *const *tools, size_t n,
                 int64_t limit)
{
    limit = claim_reserve(c->outbox, tools, n, limit);
    struct span *names = arena_array(c->arena, n, sizeof *names);
    for (size_t i = 0; i < n; i++) {
        names[i] = span_of(tools[i]->config->name);
    }
    struct ledger_claim claim = {
        .limit = (int32_t)limit,
        .ttl_ms = config_tool_claim_ms(c->outbox->config, tools[0]->config),
        .tools = {.v = names, .n = n},
        .operation_ids = DB_TEXTS_NULL,
    };
    struct ledger_claimed *rows = NULL;
    size_t rows_n = 0;
    int64_t claimed = 0;
    size_t bytes = 0;
    if (limit > 0 && claim_ask(c, tools[0]->build, kind, &claim, &rows, &rows_n)) {
        for (size_t i = 0; i < rows_n; i++) {
            claimed += rows[i].outcome == OUTCOME_CLAIMED ? 1 : 0;
            bytes += rows[i].request_body.text.n;
        }
    }
    bool more = claimed >= limit || bytes >= FENCE_STATEMENT_BYTES; // see fitting_requests()
    c->missed |= more || c->told != OUTCOME_OK;
    claim_unreserve(c->outbox, tools, n, limit);
    return more;
}

static int64_t batch_room(const struct outbox *outbox, const struct tool *tool)
{
    return least(least(tool_room(tool), outbox->config->dispatch.batch), claim_room(outbox));
}

// Until a backlog is known, half of the room stays free for claims made in commits.
static int64_t first_limit(const struct outbox *outbox, const struct tool *tool)
{
    return (batch_room(outbox, tool) + 1) / 2;
}

// For tools without a known backlog. Those whose claims last equally long share one statement,
// with the smallest of their limits. Only if that is reached does each get its own.
static void look_together(struct claimer *c, enum ledger_kind kind, struct tool **tools, size_t n)
{
    const struct config *config = c->outbox->config;
    for (size_t same; n > 0; tools += same, n -= same) {
        int64_t ttl_ms = config_tool_claim_ms(config, tools[0]->config), limit = INT64_MAX;
        same = 0;
        for (size_t i = 0; i < n; i++) {
            struct tool *tool = tools[i];
            if (config_tool_claim_ms(config, tool->config) == ttl_ms) {
                limit = least(limit, first_limit(c->outbox, tool));
                tools[i] = tools[same];
                tools[same++] = tool;
            }
        }
        if (same > 1 && !look(c, kind, tools, same, limit)) {
            continue;
        }
        for (size_t i = 0; i < same; i++) {
            tools[i]->more[kind] = look(c, kind, &tools[i], 1, first_limit(c->outbox, tools[i]));
        }
    }
}

// Tools with room for a whole batch share one call; one with less room gets a call that is cut
// to that room, and is remembered if that may have left some behind. Not `all`: only those that
// are. True: there is more than a whole batch.
static bool look_for_build(struct claimer *c, enum ledger_kind kind, bool all,
                           struct tool *const *tools, size_t n)
{
    struct outbox *outbox = c->outbox;
    const int64_t batch = outbox->config->dispatch.batch;
    struct tool **wide = arena_array(c->arena, n, sizeof *wide);
    struct tool **narrow = arena_array(c->arena, n, sizeof *narrow);
    size_t wide_n = 0, narrow_n = 0;
    for (size_t i = 0; i < n; i++) {
        struct tool *tool = tools[i];
        if (claim_ack_blocks(outbox, tool)) {
            tool->more[kind] = false;
            c->missed = true; // another pod may reach Kafka
            continue;
        }
        if (!all && !tool->more[kind]) {
            continue;
        }
        int64_t own = tool_room(tool), room = batch_room(outbox, tool);
        if (own >= batch && !claim_is_extended(outbox, tool)) {
            wide[wide_n++] = tool;
            tool->more[kind] = false;
        } else if (tool->more[kind] || room == 0) {
            tool->more[kind] = look(c, kind, &tool, 1, room);
        } else {
            narrow[narrow_n++] = tool;
        }
    }
    look_together(c, kind, narrow, narrow_n);
    return wide_n > 0 && look(c, kind, wide, wide_n, batch);
}

// Each build claims for itself, so that it gets no call that it has given back.
static bool look_for(struct claimer *c, enum ledger_kind kind, bool all)
{
    size_t n;
    struct tool **tools = tools_served(c->outbox, c->arena, &n);
    bool more = false;
    if (n == 0) { // no claim will show it
        atomic_store(&c->outbox->ledger_connected, fence_keep_connected(c->lane) == OUTCOME_OK);
    }
    for (size_t at = 0, end = 0; at < n; at = end) {
        while (end < n && tools[end]->build == tools[at]->build) {
            end++;
        }
        more |= look_for_build(c, kind, all, tools + at, end - at);
    }
    return more;
}

// Some tool was full when the ledger had more for it, and is not any more; *ret_full: or still is.
static bool any_waits(const struct outbox *outbox, bool *ret_full)
{
    bool waits = false;
    *ret_full = false;
    for (const struct tool *tool = outbox->tools; tool != NULL; tool = tool->next) {
        bool more = tool_is_served(tool) && (tool->more[LEDGER_FIRST] || tool->more[LEDGER_AGAIN]);
        waits = waits || (more && tool_room(tool) > 0);
        *ret_full = *ret_full || more;
    }
    return waits;
}

static void look_if_due(struct claimer *c)
{
    struct outbox *outbox = c->outbox;
    const struct config_dispatch *config = &outbox->config->dispatch;
    int64_t now = clock_mono_us();
    bool told = atomic_exchange(&outbox->look_for_intents, false);
    int64_t worth = least(config->batch, config->max_in_flight / 4 + 1);
    bool swept = now >= c->sweep_us;
    bool all = swept || told || (c->outbox->backlog && claim_room(outbox) >= worth);
    if (!(any_waits(outbox, &c->full) || all) || claim_room(outbox) == 0) {
        return;
    }
    bool routine = !told && !c->outbox->backlog && !c->full && atomic_load(&outbox->ledger_connected) &&
                   !atomic_load(&outbox->gate_closed);
    if (routine && (!poll_admit(&c->poll, "operations", config->interval_ms * CLOCK_MS) ||
                    fence_operations_idle(c->lane, c->arena))) {
        c->sweep_us = now + config->interval_ms * CLOCK_MS;
        return;
    }
    // First what is to be sent again: new ones, however many, do not put it off.
    c->missed = false;
    bool more = look_for(c, LEDGER_AGAIN, swept);
    more = look_for(c, LEDGER_FIRST, all) || more;
    if (c->missed) {
        poll_release(&c->poll);
    }
    c->outbox->backlog = more || (!all && c->outbox->backlog);
    if (!swept) {
        return;
    }
    bool closed = atomic_load(&outbox->gate_closed);
    int64_t wait_ms =
        closed && config->interval_ms < GATE_CLOSED_MS ? GATE_CLOSED_MS : config->interval_ms;
    c->sweep_us = now + wait_ms * CLOCK_MS;
}

// ---- the thread ----

static bool open_lane(struct claimer *c)
{
    return fence_open_essential(c->outbox->config, "dispatch claim", 0, &c->lane) == OUTCOME_OK;
}

static int poll_ms(const struct claimer *c)
{
    if (c->outbox->backlog || c->full) {
        return POLL_FULL_MS;
    }
    int64_t ms = least(clock_poll_ms(c->sweep_us), POLL_IDLE_MS);
    bool idle = c->consumer != NULL && !c->paused && atomic_load(&c->outbox->in_flight) == 0;
    return idle && ms > POLL_MS ? (int)ms : POLL_MS;
}

void *claim_thread(void *argument)
{
    struct claimer c = {.outbox = argument, .arena = arena_new()};
    struct outbox *outbox = c.outbox;
    CHECK(open_lane(&c)); // connects to nothing yet
    while (!atomic_load(&outbox->draining) && !atomic_load(&outbox->stop_claiming)) {
        arena_reset(c.arena);
        letters_again(outbox);
        claim_hints(&c, poll_ms(&c));
        look_if_due(&c);
        broker_producer_poll(outbox->producer, 0);
        claim_ack_sweep(outbox, false);
        claim_probe(outbox);
    }
    (void)!broker_flush(outbox->producer, LAST_TRIES_MS); // letters, whose records are done then
    claim_hints_end(&c);
    claim_ack_sweep(outbox, true);
    fence_close(c.lane);
    arena_free(c.arena);
    return NULL;
}
