// outbox/reconcile/undo.c: what the tools of cancelled runs want undone. The ledger lists it; here
// the request is made from the declaration that was stored with the effect, and registered as an
// operation of its own, which goes the way of all operations. Several pods do this at once: the
// second to register one is told that it exists. What cannot be registered is given to a person,
// and not tried again.
#include "outbox/reconcile/undo_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "outbox/dispatch/undone_int.h"
#include "outbox/reconcile/reconcile_int.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/undo.h"
#include "schemas/protect/tool_key.h"
#include "schemas/messages/rate_key.h"

enum { UNDO_MAX = 200, LOOK_MS = 1000, EAGER_LOOK_MS = 100, EAGER_MS = 3000 };

static const char *request_of(const struct config_tool *tool, struct span kind)
{
    return span_eq_text(kind, "compensate") ? tool->compensate_request
                                            : tool->remote_cancel_request;
}

bool undo_can_be_told(const struct config *config, const char **ret_reason)
{
    static _Thread_local char reason[600];
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    static const char *const kinds[] = {"compensate", "remote_cancel"};
    for (size_t i = 0; i < config->n_tools; i++) {
        for (size_t k = 0; k < COUNT_OF(kinds); k++) {
            const struct config_tool *tool = &config->tools[i];
            struct span why = SPAN_NULL;
            const char *request = request_of(tool, span_of(kinds[k]));
            if (!undo_template_check(span_of(request), arena, &why)) {
                (void)snprintf(reason, sizeof reason, "tool.%s: %s_request: %.*s", tool->name,
                               kinds[k], SPAN_ARG(why));
                *ret_reason = reason;
                return false;
            }
        }
    }
    return true;
}

static void note(const struct ledger_undo_act *act, const char *outcome, struct span detail)
{
    bool refused = span_eq_text(span_of(outcome), "refused");
    char kind[32];
    (void)snprintf(kind, sizeof kind, "%.*s", SPAN_ARG(act->kind));
    metric_add(METRIC_UNDO, LABELS(kind, outcome), 1);
    log_event(refused ? LOG_ERROR : LOG_INFO, refused ? "undo.refused" : "undo.registered",
              LOG_SPAN("operation_id", act->operation_id), LOG_SPAN("kind", act->kind),
              LOG_SPAN("tool", act->tool), LOG_SPAN("detail", detail));
}

static struct undone_call effect_of(const struct ledger_undo *due)
{
    return (struct undone_call){.operation_id = due->operation_id,
                                .tool_name = due->tool_name,
                                .run_id = due->run_id,
                                .tenant_id = due->tenant_id,
                                .task_id = due->task_id,
                                .step_id = due->step_id,
                                .request_body = due->request_body,
                                .remote_id = due->remote_id,
                                .result = due->result,
                                .external_key = due->external_key,
                                .declaration = due->declaration};
}

// True: the act is whole. A request that lacks what only the remote can tell may lack it no more
// once the operation is not being sent any more: then it is left for the next look.
static bool make(struct undoing *u, const struct ledger_undo *due, struct ledger_undo_act *ret,
                 bool *ret_refused, struct arena *arena)
{
    const struct tool *by = tools_find(u->outbox, due->undo_tool);
    *ret_refused = false;
    *ret = (struct ledger_undo_act){.operation_id = due->operation_id,
                                    .kind = due->kind,
                                    .tool = due->undo_tool,
                                    .compensation_id = due->compensation_id,
                                    .external_key = SPAN_NULL,
                                    .by = SPAN_LIT("on_cancel")};
    if (by == NULL) {
        return false;
    }
    struct undone_call effect = effect_of(due), *call = &effect;
    const struct tool *undone = tools_find(u->outbox, due->tool_name);
    struct span template = span_of(request_of(
        tool_declared((undone != NULL ? undone : by)->config, due->declaration.text, arena),
        due->kind));
    struct span unreadable = due->sealed_why;
    if (span_is_null(unreadable) && span_eq_text(template, UNDO_OWN_TEMPLATE)) {
        template = due->request_body.text;
        unreadable = undone_read(u->lane, due->operation_id, arena, &call);
    }
    if (!span_is_null(unreadable)) { // still due: a pod with the key makes it
        log_event(LOG_ERROR, "undo.sealed", LOG_SPAN("operation_id", due->operation_id),
                  LOG_SPAN("detail", unreadable));
        return false;
    }
    if (call == NULL) {
        ret->by = SPAN_LIT(UNDO_WITHOUT_CALL);
        *ret_refused = true;
        return false;
    }
    const struct undo_source source = undone_source(u->outbox, call, by, arena);
    if (span_is_null(source.key)) { // still due, too
        log_event(LOG_ERROR, "undo.key_secret", LOG_SPAN("operation_id", due->operation_id),
                  LOG_TEXT("detail", "this pod's key_secret for the tool differs from the one used for the operation's key"));
        return false;
    }
    struct span body, why = SPAN_NULL;
    if (!undo_request(template, &source, arena, &body, &why)) {
        ret->by = why;
        *ret_refused = !span_eq_text(due->status, "dispatching");
        return false;
    }
    ret->body.text = body;
    ret->digest = digest_canonical(body, arena);
    ret->capability = config_capability_word(by->config->capability);
    ret->declaration.text = rate_key_declare(tool_declaration(by->config, arena), body, arena);
    return true;
}

// Only what the ledger still holds to be due is refused: another pod may have registered it.
static void refuse(struct undoing *u, const struct ledger_undo_act *acts, size_t n,
                   struct arena *arena)
{
    struct ledger_undo_refused *rows = NULL;
    size_t rows_n = 0;
    if (n == 0 || ledger_undo_refused(u->lane, acts, n, arena, &rows, &rows_n) != OUTCOME_OK) {
        return; // still due: looked at again
    }
    for (size_t i = 0; i < rows_n; i++) {
        size_t at = (size_t)rows[i].item - 1;
        if (rows[i].item >= 1 && at < n && rows[i].outcome == OUTCOME_RECORDED) {
            note(&acts[at], "refused", acts[at].by);
        }
    }
}

// Appends what the ledger does not allow or cannot hold to `refused`; its number is returned.
static size_t enrol(struct undoing *u, const struct ledger_undo_act *acts, size_t n,
                    struct ledger_undo_act *refused, struct arena *arena)
{
    struct ledger_undone *rows = NULL;
    size_t rows_n = 0, refused_n = 0;
    enum outcome outcome =
        n == 0 ? OUTCOME_OK : ledger_compensate(u->lane, acts, n, arena, &rows, &rows_n);
    if (fence_may_be_one(u->lane, outcome) && n > 1) { // it fails no others
        for (struct fence_part part = {0}; fence_split(outcome, n, &part);) {
            refused_n += enrol(u, acts + part.at, part.n, refused + refused_n, arena);
        }
        return refused_n;
    }
    if (outcome == OUTCOME_ITEM_ERROR) {
        refused[0] = acts[0];
        refused[0].by = arena_dup(arena, span_of(fence_error(u->lane)));
        return 1;
    }
    if (outcome != OUTCOME_OK) {
        if (!u->told) {
            log_event(LOG_WARN, "undo.register_failed", LOG_OUTCOME(outcome),
                      LOG_TEXT("detail", fence_error(u->lane)));
        }
        u->told = true;
        return 0;
    }
    for (size_t i = 0; i < rows_n; i++) {
        size_t at = (size_t)rows[i].item - 1;
        if (rows[i].item < 1 || at >= n) {
            continue;
        }
        if (rows[i].outcome == OUTCOME_NOT_ALLOWED) {
            refused[refused_n] = acts[at];
            refused[refused_n++].by = rows[i].detail;
        } else {
            note(&acts[at], outcome_word(rows[i].outcome), rows[i].operation_id);
        }
    }
    return refused_n;
}

static size_t list(struct undoing *u, struct arena *arena, struct ledger_undo **ret_rows)
{
    struct outbox *outbox = u->outbox;
    size_t n = 0;
    const bool goes_on = u->after_tool.n > 0;
    const struct ledger_undo_list which = {
        .limit = UNDO_MAX,
        .tools = tools_names(outbox, arena),
        .after_tool = goes_on ? text_span(&u->after_tool) : SPAN_NULL,
        .after_operation = goes_on ? text_span(&u->after_operation) : SPAN_NULL,
    };
    if (ledger_undo_due(u->lane, &which, arena, ret_rows, &n) != OUTCOME_OK) {
        poll_release(&u->poll);
        return 0;
    }
    text_reset(&u->after_tool);
    text_reset(&u->after_operation);
    size_t bytes = 0;
    for (size_t i = 0; i < n; i++) {
        bytes += (*ret_rows)[i].request_body.text.n + (*ret_rows)[i].result.text.n;
    }
    if (n == UNDO_MAX || bytes >= FENCE_STATEMENT_BYTES / 4) { // large values end a page early
        text_add_span(&u->after_tool, (*ret_rows)[n - 1].tool_name);
        text_add_span(&u->after_operation, (*ret_rows)[n - 1].operation_id);
    }
    return n;
}

void undo_note_settled(const struct dispatch *d)
{
    static const char suffix[] = ".compensate"; // see compensation_step()
    const struct span step = d->claim.step_id;
    if (step.n == 0 || memmem(step.p, step.n, suffix, strlen(suffix)) == NULL) {
        return;
    }
    CHECK(queue_force_push(d->outbox->settled_undos,
                           memory_copy_text(arena_dup_text(d->arena, d->claim.operation_id))));
    reconcile_wake(d->outbox);
}

// If this fails, a pod's poll of the follow-ups advances the rollbacks a little later.
static void continue_rollbacks(struct undoing *u, struct arena *arena)
{
    void *settled[UNDO_MAX];
    size_t n = queue_pop_many(u->outbox->settled_undos, settled, UNDO_MAX, 0), woken_n = 0;
    if (n == 0) {
        return;
    }
    struct span *ids = arena_array(arena, n, sizeof *ids);
    for (size_t i = 0; i < n; i++) {
        ids[i] = arena_dup(arena, span_of(settled[i]));
        free(settled[i]);
    }
    struct ledger_woken *woken = NULL;
    if (ledger_continue_rollbacks(u->lane, (struct db_texts){.v = ids, .n = n}, arena, &woken,
                                  &woken_n) != OUTCOME_OK) {
        return;
    }
    for (size_t i = 0; i < woken_n; i++) {
        outbox_send_wakeup(u->outbox, woken[i].run_id, woken[i].epoch + 1, arena);
    }
    outbox_notify_events(u->outbox);
    u->look_us = 0;
    u->eager_until_us = clock_deadline_us(EAGER_MS * CLOCK_MS);
}

void undo_look(struct undoing *u, struct arena *arena)
{
    continue_rollbacks(u, arena);
    int64_t now = clock_mono_us();
    struct ledger_undo *due = NULL;
    if (now < u->look_us) {
        return;
    }
    u->look_us = now + (now < u->eager_until_us ? EAGER_LOOK_MS : LOOK_MS) * CLOCK_MS;
    if (now >= u->eager_until_us && !poll_admit(&u->poll, "undo", LOOK_MS * CLOCK_MS)) {
        return;
    }
    u->told = false;
    size_t n = list(u, arena, &due);
    if (n == 0) {
        return;
    }
    poll_release(&u->poll);
    struct ledger_undo_act *acts = arena_array(arena, n, sizeof *acts);
    struct ledger_undo_act *refused = arena_array(arena, 2 * n, sizeof *refused);
    size_t acts_n = 0, refused_n = 0;
    for (size_t i = 0; i < n; i++) {
        struct ledger_undo_act act;
        bool is_refused;
        if (make(u, &due[i], &act, &is_refused, arena)) {
            acts[acts_n++] = act;
        } else if (is_refused) {
            refused[refused_n++] = act;
        }
    }
    if (acts_n > 0) { // a rollback makes its next effect due soon
        u->eager_until_us = now + EAGER_MS * CLOCK_MS;
        u->look_us = now + EAGER_LOOK_MS * CLOCK_MS;
    }
    refused_n += enrol(u, acts, acts_n, refused + refused_n, arena);
    refuse(u, refused, refused_n, arena);
    outbox_notify_intents(u->outbox);
}

void undo_end(struct undoing *u)
{
    text_free(&u->after_tool);
    text_free(&u->after_operation);
}
