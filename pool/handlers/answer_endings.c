// Reads the decisions that end an invocation or a run without waiting for anything.
#include "pool/handlers/answer_int.h"

#include "base/clock.h"
#include "pool/run/continuation_int.h"

bool decide_continue(struct reading *r)
{
    r->d->word = "continue";
    r->d->release = true; /* a step that has ended: its failures are forgotten */
    return true;
}

bool decide_reload(struct reading *r)
{
    if (session_since_epoch(r->session) == 0)
        return refuse(r, "\"reload\" needs a context with \"since_epoch\"; this one is complete");
    r->d->word = "reload";
    r->d->reload = true;
    return true;
}

bool decide_succeed(struct reading *r)
{
    const struct json_value *output = json_get(r->line, "output");
    r->d->word = "succeed";
    r->d->finish = SPAN_LIT("succeeded");
    r->d->output.text = output != NULL ? json_write(output, r->arena) : SPAN_LIT("{}");
    return true;
}

bool decide_continue_as_new(struct reading *r)
{
    const struct json_value *input = optional(r->line, "input");
    if (input != NULL && !json_is(input, JSON_OBJECT))
        return refuse(r, "\"input\" must be an object, not %s", json_kind_name(json_kind(input)));
    continuation_decide(r->session, r->d,
                        input != NULL ? json_write(input, r->arena) : SPAN_LIT("{}"), r->arena);
    r->d->successor.drop_earlier = json_get(input, "$chat") != NULL;
    const struct json_value *failure = optional(r->line, "failure");
    if (failure != NULL) {
        r->d->finish = SPAN_LIT("failed");
        r->d->output.text = json_write(failure, r->arena);
    }
    return true;
}

static bool retry_after_is_free(const struct session *s)
{
    if (s->config == NULL || s->config->kind != HANDLER_WORKER)
        return false;
    return s->max_attempts == CONFIG_NO_ATTEMPT_LIMIT || s->knows_of_shutdown;
}

bool decide_fail(struct reading *r)
{
    const struct json_value *failure = json_get(r->line, "failure"),
                            *after = optional(r->line, "retry_after_ms");
    int64_t ms = 0;
    r->d->word = "fail";
    r->d->output.text = failure != NULL ? json_write(failure, r->arena)
                                        : SPAN_LIT("{\"reason\":\"handler_failed\"}");
    bool retry;
    if (!read_flag(r, r->line, "retry", &retry) ||
        !read_flag(r, r->line, "incompatible", &r->d->incompatible))
        return false;
    if (after == NULL && !retry) {
        r->d->finish = SPAN_LIT("failed");
        return true;
    }
    if (after == NULL)
        ms = clock_backoff_ms(r->session->failures, r->session->config->retry_ms,
                              r->session->config->retry_max_ms);
    else if (!json_integer(after, &ms) || ms < 0 || ms > SLEEP_MAX_MS)
        return refuse(r, "\"retry_after_ms\" must be an integer from 0 to %lld",
                      (long long)SLEEP_MAX_MS);
    r->d->requested = after != NULL && retry_after_is_free(r->session);
    r->d->own_delay = after != NULL;
    r->d->word = "retry";
    r->d->release = true;
    r->d->retry_ms = DB_INT(ms);
    return true;
}
