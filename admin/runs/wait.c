// Waits for a request to be applied, or for a run to end, by polling the database.
#include "admin/query_int.h"

#include <poll.h>

#include "base/clock.h"
#include "schemas/messages/upload.h"

enum { FIRST_POLL_MS = 10, LAST_POLL_MS = 500, FIRST_REPORT_MS = 200 };

static bool has_request(const struct json_value *found)
{
    return json_is(json_get(found, "request"), JSON_OBJECT);
}

static bool is_open(struct span status)
{
    return span_eq_text(status, "pending") || span_eq_text(status, "running");
}

static bool has_ended(const struct json_value *found)
{
    if (json_bool(json_get(found, "purged")))
        return true;
    struct span status = value_text(json_get(found, "run"), "status");
    if (span_is_null(status))
        return !span_is_null(value_text(json_get(found, "request"), "detail")); // rejected
    return !is_open(status);
}

static void report_errors(struct admin *a, const struct json_value *found, int64_t *next_us)
{
    struct span run = value_text(json_get(found, "run"), "run_id");
    if (a->on_item == NULL || span_is_null(run) || clock_mono_us() < *next_us)
        return;
    struct admin_reply failing =
        admin_failing_groups(a, value_with_text(a->arena, NULL, "below", run));
    if (failing.error == NULL)
        a->on_item(a->opaque, failing.value, SPAN_NULL);
    *next_us = clock_deadline_us(CLOCK_SECOND);
}

// Returns the last answer. Once the database has answered, an outage only prolongs the wait.
static struct admin_reply poll_until(struct admin *a, const struct json_value *query,
                                     bool (*done)(const struct json_value *), int64_t deadline_us)
{
    struct arena *kept = a->arena, *scratch CLEANUP(arena_drop) = arena_new();
    a->arena = scratch;
    int64_t report_us = clock_deadline_us(FIRST_REPORT_MS * CLOCK_MS);
    for (int32_t polls = 0; clock_mono_us() < deadline_us; polls += polls < 30) {
        arena_reset(scratch);
        struct admin_reply found = admin_query(a, &query_lookup, query);
        if (found.error == NULL ? done(found.value)
                                : polls == 0 || outcome_class(found.outcome) != CLASS_RETRY)
            break;
        report_errors(a, found.value, &report_us);
        poll(NULL, 0, (int)clock_backoff_ms(polls, FIRST_POLL_MS, LAST_POLL_MS));
    }
    a->arena = kept;
    a->failure = (struct admin_reply){0}; // it pointed into the scratch arena
    return admin_query(a, &query_lookup, query);
}

struct admin_reply admin_request_reply(struct admin *a, const struct json_value *request)
{
    enum outcome outcome;
    if (!outcome_from_word(value_text(request, "outcome"), &outcome))
        outcome = OUTCOME_INVALID;
    return admin_value_reply(a, outcome, request);
}

struct admin_reply admin_await_request(struct admin *a, const struct json_value *query,
                                       int64_t deadline_us)
{
    // Kafka has the record, so a failed lookup must not suggest that it should be sent again.
    struct admin_reply found = poll_until(a, query, has_request, deadline_us);
    return admin_request_reply(
        a, has_request(found.value)
               ? json_get(found.value, "request")
               : value_with_text(a->arena, NULL, "outcome", SPAN_LIT("waiting")));
}

struct admin_reply admin_submit_confirmed(struct admin *a, struct span record, const char *dedup,
                                          bool check_order, int64_t deadline_us)
{
    const struct raw_record raw = {.cluster = SPAN_LIT(""), .topic = SPAN_LIT(""), .value = record};
    struct message message;
    struct reject reject;
    const struct message_limits limits = {.max_bytes = UPLOAD_MAX_BYTES};
    if (!message_decode(&raw, &limits, a->arena, &message, &reject))
        return admin_fail(a, OUTCOME_INVALID, NULL, "%s", reject.detail.p);
    if (message.type != MESSAGE_SUBMIT)
        return admin_fail(a, OUTCOME_INVALID, NULL, "type must be submit or call");
    struct submission *s = admin_submit_begin(a, dedup);
    if (s == NULL)
        return a->failure;
    bool queued = (!check_order || admin_submit_knows_order(s, record)) &&
                  admin_submit_keep_receipts(s) && admin_submit(s, record);
    struct admin_reply sent = admin_submit_end(s);
    if (!queued)
        return a->failure;
    if (sent.outcome != OUTCOME_OK)
        return admin_fail(a, sent.outcome, "holdfast topics check", "Kafka: %s", sent.note.p);
    return admin_submit_outcome(a, s, 0, deadline_us);
}

static struct admin_reply run_result(struct admin *a, const char *run_id)
{
    static const char *const fields[] = {"run_id", "status", "output", "failure", "waiting"};
    struct admin_reply task = admin_result(a, SPAN_NULL, run_id);
    if (task.error != NULL)
        return task;
    if (task.value == NULL)
        return admin_fail(a, OUTCOME_INVALID, "use holdfast show --json", "%s", task.note.p);
    const struct json_value *run = json_at(json_get(task.value, "runs"), 0);
    struct span next = value_text(run, "continued_as"); // since the last poll
    if (!span_is_null(next))
        return run_result(a, next.p);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_object(b);
    json_put_text(b, result, "task_id", value_text(task.value, "task_id"));
    for (size_t i = 0; i < COUNT_OF(fields); i++)
        json_put_copy(b, result, fields[i], json_get(run, fields[i]));
    enum outcome outcome = OUTCOME_BUSY;
    struct span status = value_text(run, "status");
    if (!is_open(status))
        outcome = span_eq_text(status, "succeeded") ? OUTCOME_OK : OUTCOME_CHECK_FAILED;
    return admin_reply(outcome, b, result, SPAN_NULL);
}

struct admin_reply admin_wait(struct admin *a, struct span tenant, const char *task_or_run,
                              int64_t deadline_us)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "tenant", tenant);
    query = value_with_text(a->arena, query, "task", span_of(task_or_run));
    query = value_with_text(a->arena, query, "run", span_of(task_or_run));
    query = value_with_integer(a->arena, query, "follow", 1);
    struct admin_reply found = poll_until(a, query, has_ended, deadline_us);
    if (found.error != NULL)
        return found;
    if (json_bool(json_get(found.value, "purged")))
        return admin_fail(a, OUTCOME_MISSING, NULL, "%s has ended and was purged", task_or_run);
    const struct json_value *run = json_get(found.value, "run");
    bool exists = json_is(run, JSON_OBJECT);
    if (has_ended(found.value) && (!exists || json_bool(json_get(run, "superseded"))))
        return admin_value_reply(a, OUTCOME_CHECK_FAILED,
                                 value_with_text(a->arena, json_get(found.value, "request"),
                                                 "status", SPAN_LIT("rejected")));
    if (exists)
        return run_result(a, value_text(run, "run_id").p);
    return admin_fail(a, OUTCOME_BUSY,
                      "check the ID and --tenant, and holdfast status for running pods",
                      "task %s does not exist yet in tenant %s", task_or_run,
                      span_is_null(tenant) ? "default" : tenant.p);
}
