// outbox/dispatch/judge.c: the pieces that the judges of all adapters are made of.
#include "outbox/dispatch/dispatch_int.h"

#include <sys/param.h>

#include "base/log.h"
#include "base/metric.h"
#include "schemas/messages/selector.h"
#include "schemas/protect/mask.h"

enum { REMOTE_ID_MAX = 1000 };

bool judge_is_repeated(const struct dispatch *d)
{
    return d->claim.attempt - d->claim.attempts_not_sent > 1;
}

bool judge_is_listed(const char *list, struct span word)
{
    while (*list != '\0') {
        list += strspn(list, ", ");
        const char *close = *list == '"' ? strchr(list + 1, '"') : NULL;
        // Only a call that was stored before 0.11.0 has a space between items.
        struct span one = close != NULL ? (struct span){list + 1, (size_t)(close - list - 1)}
                                        : (struct span){list, strcspn(list, ", ")};
        if (one.n > 0 && span_eq(one, word)) {
            return true;
        }
        list = close != NULL ? close + 1 : list + one.n;
    }
    return false;
}

bool judge_is_turned_away(const struct config_tool *tool, int status, int64_t retry_after_ms)
{
    bool refusal = config_status_in(&tool->final_statuses, status);
    return (status == 401 && !refusal) || (status == 403 && refusal && retry_after_ms > 0);
}

void judge_not_sent(struct dispatch *d, int64_t at_least_ms)
{
    d->verdict = VERDICT_NOT_SENT;
    d->retry_after_ms = at_least_ms;
    d->retry_ms =
        dispatch_back_off_ms(&d->outbox->config->dispatch, d->claim.attempts_not_sent + 1);
    if (d->retry_ms < at_least_ms) {
        d->retry_ms = at_least_ms;
    }
}

void judge_unknown(struct dispatch *d, int64_t at_least_ms)
{
    d->verdict = VERDICT_UNKNOWN;
    d->retry_ms = dispatch_back_off_ms(&d->outbox->config->dispatch,
                                       d->claim.attempt - d->claim.attempts_not_sent);
    if (d->retry_ms < at_least_ms) {
        d->retry_ms = at_least_ms;
    }
}

void judge_accepted(struct dispatch *d, int64_t asked_ms)
{
    d->evidence = evidence_with(d->evidence, "reading", SPAN_LIT("in_progress"), d->arena);
    d->taken = d->accepted = true;
    judge_unknown(d, 0);
    if (asked_ms > 0) {
        d->retry_ms = MAX(asked_ms, d->outbox->config->dispatch.retry_ms);
    } else {
        d->retry_ms = MIN(d->retry_ms, d->declared->poll_max_ms);
    }
}

void judge_alarm(struct dispatch *d, const char *what)
{
    metric_add(METRIC_KEY_CONFLICTS, LABELS(d->tool->config->name), 1);
    log_event(LOG_ERROR, "dispatch.key_conflict", LOG_TEXT("what", what),
              LOG_SPAN("operation_id", d->claim.operation_id), LOG_UUID("run_id", d->claim.run_id),
              LOG_TEXT("tool", d->tool->config->name), LOG_INT("attempt", d->claim.attempt),
              LOG_SPAN("evidence", mask_for_log(d->evidence, d->arena)));
}

// The ledger takes no longer one (schemas/sql/functions/common/limits.sql).
struct span judge_bounded_id(struct span id, struct span *evidence, struct arena *arena)
{
    size_t characters = 0;
    for (size_t i = 0; i < id.n; i++) {
        characters += ((unsigned char)id.p[i] & 0xC0) != 0x80; // UTF-8: what begins one
    }
    if (characters <= REMOTE_ID_MAX) {
        return id;
    }
    *evidence = evidence_not_storable(*evidence, "remote_id", id, arena);
    return SPAN_NULL;
}

struct span judge_remote_id(const struct json_value *body, struct span declaration,
                            struct span *evidence, struct arena *arena)
{
    const struct json_value *root = NULL;
    struct json_error error;
    struct span pointer = SPAN_NULL;
    if (json_parse(declaration, NULL, arena, &root, &error)) {
        pointer = json_text(json_get(root, "remote_id"));
    }
    const struct json_value *id =
        selector_pointer(body, span_is_null(pointer) ? SPAN_LIT("/id") : pointer);
    struct span text = json_is(id, JSON_NUMBER) ? json_write(id, arena) : json_text(id);
    return arena_dup(arena, judge_bounded_id(text, evidence, arena));
}
