// Applies retries, several in each transaction.
#include "admin/runs/control_int.h"

#include "schemas/codec/canon.h"

enum { BATCH = 50 };

struct retry {
    const struct json_value *request;
    struct span warning; // of its preview
    struct admin_reply *reply;
};

// False: the request is refused, see a->failure.
static bool prepare(struct admin *a, struct retry *retry, const char *via, const char *by,
                    struct fence_retry_item *ret)
{
    const struct json_value *request = retry->request;
    struct span from = value_text(request, "from");
    struct admin_reply preview = admin_retry_summary(a, request);
    if (preview.error != NULL && (!span_is_null(from) || retry_has_decisions(request)))
        return false;
    a->failure = (struct admin_reply){0}; // a plain retry needs keys only for consumed signals
    struct message m;
    if (!control_decode(a, request, via, by, &m))
        return false;
    retry->warning = value_text(preview.value, "warning");
    *ret = fence_retry_item_of(&m, UUID_NIL);
    ret->from = from;
    ret->decisions.text = value_text(preview.value, "decisions");
    if (preview.error == NULL)
        ret->kept.text = value_text(preview.value, "kept");
    ret->followed_by.is_null = !uuid_parse(value_text(request, "followed_by"), &ret->followed_by.v);
    if (!span_is_null(from)) // the same request ID with another step is a conflict
        ret->of.digest = digest_span(
            span_of(arena_printf(a->arena, "%.*s %s", SPAN_ARG(ret->of.digest), from.p)), a->arena);
    return true;
}

static struct admin_reply reply_of(struct admin *a, const struct retry *retry,
                                   const struct fence_retry_result *result)
{
    struct control_answer answer = {.outcome = result->outcome,
                                    .first_outcome = result->first_outcome,
                                    .run_id = result->run_id,
                                    .operations = result->unsettled,
                                    .operations_are = "unsettled",
                                    .warning = result->warning};
    if (answer.outcome == OUTCOME_TASK_ACTIVE && !retry_replaces_run(retry->request)) {
        struct admin_reply now = admin_retry_now(a, retry->request, false);
        if (now.error != NULL)
            return now;
        if (now.outcome == OUTCOME_RESUMED)
            answer.outcome = OUTCOME_RESUMED;
    }
    if (answer.outcome == OUTCOME_CREATED && retry->warning.n > 0)
        answer.warning = retry->warning;
    return control_reply(&answer, a->arena);
}

// Returns the number of retries that have their reply. If that is less than n, see a->failure.
static size_t send_all(struct admin *a, const struct retry *retries,
                       const struct fence_retry_item *items, size_t n, const char *via)
{
    size_t sent = 0, batch = BATCH;
    enum outcome outcome = n > 0 ? control_connect(a, via) : OUTCOME_OK;
    while (sent < n && outcome == OUTCOME_OK) {
        size_t count = n - sent < batch ? n - sent : batch;
        struct fence_retry_result *results;
        outcome = fence_retry(a->lane, items + sent, count, a->arena, &results);
        if (outcome == OUTCOME_OK) {
            for (size_t i = 0; i < count; i++, sent++)
                *retries[sent].reply = reply_of(a, &retries[sent], &results[i]);
        } else if (count > 1 && (fence_may_be_one(a->lane, outcome) || outcome == OUTCOME_DB_BUG)) {
            // One task is locked, or the batch exceeds control.max_batch. Nothing was written.
            batch = 1;
            outcome = OUTCOME_OK;
        }
    }
    if (outcome != OUTCOME_OK)
        control_failure(a, outcome);
    return sent;
}

struct admin_reply *admin_retry_all(struct admin *a, const struct json_value *const *requests,
                                    size_t n, const char *via, const char *by)
{
    struct admin_reply *replies = arena_array(a->arena, n + 1, sizeof(*replies));
    struct retry *retries = arena_array(a->arena, n + 1, sizeof(*retries));
    struct fence_retry_item *items = arena_array(a->arena, n + 1, sizeof(*items));
    size_t prepared = 0;
    for (size_t i = 0; i < n; i++) {
        retries[prepared] = (struct retry){.request = requests[i], .reply = &replies[i]};
        if (prepare(a, &retries[prepared], via, by, &items[prepared]))
            prepared++;
        else
            replies[i] = a->failure;
    }
    for (size_t i = send_all(a, retries, items, prepared, via); i < prepared; i++)
        *retries[i].reply = a->failure;
    return replies;
}
