// Lists runs by filter, and retries, cancels or skips them in bulk.
#include "admin/runs/failures_int.h"

#include "admin/runs/control_int.h"
#include "base/clock.h"
#include "schemas/codec/canon.h"

enum { LIST_PAGE = 50, BULK_PAGE = 100, GROUP_SLICE = 1000, SEARCH_MS = 1000, CODE_DIGITS = 12 };
enum { CANDIDATES_MAX = 100'000 };

static bool is_unfinished(struct span status)
{
    return span_eq_text(status, "pending") || span_eq_text(status, "running");
}

static bool is_finished(struct span status)
{
    return span_eq_text(status, "succeeded") || span_eq_text(status, "failed") ||
           span_eq_text(status, "cancelled");
}

static struct span group_of(const struct json_value *row, const struct json_value *error,
                            struct arena *arena)
{
    struct span handler = value_text(row, "handler");
    struct span state = value_text(json_get(row, "failing"), "state");
    if (span_eq_text(value_text(row, "status"), "failed"))
        return failure_group(handler, error, arena);
    if (span_is_null(state))
        return SPAN_NULL;
    struct span digits =
        failure_group(span_of(arena_printf(arena, "%s %s", handler.p, state.p)), error, arena);
    return span_of(arena_printf(arena, FAILING_GROUP "%.*s", SPAN_ARG(digits)));
}

static bool selects_failing(const struct json_value *filter)
{
    return json_bool(json_get(filter, "failing")) ||
           span_starts_with(value_text(filter, "group"), SPAN_LIT(FAILING_GROUP));
}

// Replaces the stored failure by its summary. Viewers get a group too: one per handler.
static const struct json_value *visible_run(struct admin *a, const struct seal *seal,
                                            const struct json_value *row)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *run = json_new_object(b);
    for (struct json_iter it = json_iter(row); json_next(&it);)
        if (!span_eq_text(it.key, "failure") && !span_eq_text(it.key, "cursor"))
            json_put(b, run, it.key, json_new_copy(b, it.value));
    const struct json_value *error = failure_summary(a->cfg, seal, row, a->arena);
    json_put_copy(b, run, "error", error);
    json_put_text(b, run, "group", group_of(row, error, a->arena));
    return json_seal(b, run);
}

static bool check_filter(struct admin *a, const struct json_value *query)
{
    struct uuid id;
    struct span group = value_text(query, "group");
    if (span_starts_with(group, SPAN_LIT(CALL_GROUP))) {
        admin_fail(a, OUTCOME_INVALID, "use holdfast bulk resolve, op export or tool resume",
                   "this is a group of calls, not of runs");
        return false;
    }
    if (span_starts_with(group, SPAN_LIT(FAILING_GROUP)))
        group = span_of(group.p + strlen(FAILING_GROUP));
    if (!span_is_null(group) && (group.n == 0 || strspn(group.p, "0123456789abcdef") != group.n)) {
        admin_fail(a, OUTCOME_INVALID, NULL, "group must be an ID from holdfast failures");
        return false;
    }
    if (json_get(query, "parent") != NULL && !uuid_parse(value_text(query, "parent"), &id)) {
        admin_fail(a, OUTCOME_INVALID, NULL, "parent must be a run ID, which is a UUID");
        return false;
    }
    for (struct json_iter it = json_iter(json_get(query, "run")); json_next(&it);)
        if (!uuid_parse(json_text(it.value), &id)) {
            admin_fail(a, OUTCOME_INVALID, NULL, "run must be a run ID, which is a UUID");
            return false;
        }
    return true;
}

// Makes the filter a query of admin_runs(). False: see a->failure.
static bool resolve_filter(struct admin *a, const struct json_value **query)
{
    if (!check_filter(a, *query) || !admin_resolve_times(a, query))
        return false;
    if (selects_failing(*query))
        *query = value_with_true(a->arena, *query, "failing");
    return true;
}

static struct admin_reply read_page(struct admin *a, const struct json_value *query)
{
    if (!resolve_filter(a, &query))
        return a->failure;
    int64_t limit, found = 0;
    if (!json_integer(json_get(query, "limit"), &limit))
        limit = LIST_PAGE;
    query = value_with_true(a->arena, query, "failures");
    struct span group = value_text(query, "group"), next;
    if (!span_is_null(group)) // the database cannot filter by group, so read more than one page
        query = value_with_integer(a->arena, query, "limit", GROUP_SLICE);
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_object(b), *items = json_new_array(b);
    // One call examines a bounded slice. Continue for a while rather than return an empty page.
    int64_t deadline = clock_deadline_us(SEARCH_MS * CLOCK_MS);
    do {
        struct admin_reply page = admin_query(a, &query_runs, query);
        if (page.error != NULL)
            return page;
        next = value_text(page.value, "next_cursor");
        struct span last = SPAN_NULL;
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);) {
            const struct json_value *run = visible_run(a, seal, it.value);
            if (!span_is_null(group) && !span_eq(group, value_text(run, "group")))
                continue;
            if (found == limit) {
                next = last;
                break;
            }
            json_push(b, items, json_new_copy(b, run));
            last = value_text(it.value, "cursor");
            found++;
        }
        query = value_with_text(a->arena, query, "cursor", next);
    } while (!span_is_null(next) && found == 0 && clock_mono_us() < deadline);
    json_put_node(b, result, "items", items);
    json_put_text(b, result, "next_cursor", next);
    return admin_reply(OUTCOME_OK, b, result, SPAN_NULL);
}

struct admin_reply admin_runs(struct admin *a, const struct json_value *query)
{
    struct span status = value_text(query, "status");
    if (!span_is_null(status) && !is_finished(status) && !is_unfinished(status))
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "status must be pending, running, succeeded, failed or cancelled");
    if (span_is_null(status) && json_get(query, "group") != NULL && !selects_failing(query))
        query = value_with_text(a->arena, query, "status", SPAN_LIT("failed"));
    if (json_bool(json_get(query, "latest")))
        query = value_with_true(a->arena, query, "last_only");
    return read_page(a, value_with_true(a->arena, query, "rollback_counts"));
}

struct span admin_preview_code(struct span selection, struct arena *arena)
{
    struct digest digest = digest_bytes(selection);
    return arena_dup(arena, (struct span){digest.text + strlen("sha256:"), CODE_DIGITS});
}

static const char *const verbs[] = {[BULK_CANCEL] = "cancel",
                                    [BULK_RETRY] = "retry",
                                    [BULK_SKIP] = "skip",
                                    [BULK_ROLLBACK] = "rollback"};

// A task that was submitted again waits behind its blocked rollback, so earlier runs match too.
static struct admin_reply blocked_runs(struct admin *a, const struct json_value *query)
{
    if (json_get(query, "rollback_blocked") != NULL &&
        !json_bool(json_get(query, "rollback_blocked")))
        return admin_fail(a, OUTCOME_INVALID, NULL, "a bulk rollback takes only blocked rollbacks");
    query = value_with_text(a->arena, query, "bulk", span_of(verbs[BULK_ROLLBACK]));
    return (struct admin_reply){.value = value_with_true(a->arena, query, "rollback_blocked")};
}

// The reply's value is the request's filter, narrowed to the runs that the action can take.
static struct admin_reply eligible_runs(struct admin *a, enum bulk_action action,
                                        const struct json_value *request)
{
    CHECK(action <= BULK_ROLLBACK);
    if (action == BULK_ROLLBACK)
        return blocked_runs(a, json_get(request, "filter"));
    const struct json_value *query = json_get(request, "filter");
    bool failing = selects_failing(query), skips_stopped = action == BULK_SKIP && !failing;
    if (json_bool(json_get(request, "split")) && !failing)
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "split needs the filter failing, or a group of open runs");
    if (skips_stopped && json_get(query, "stopped") != NULL &&
        !json_bool(json_get(query, "stopped")))
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "only runs that are failing or stop a key can be skipped");
    query = value_with_true(a->arena, query, skips_stopped ? "stopped" : "last_only");
    struct span status = value_text(query, "status");
    bool resumes = action == BULK_RETRY && failing;
    bool takes_open = action == BULK_CANCEL || failing;
    if (!span_is_null(status) && (takes_open ? !is_unfinished(status) : !is_finished(status)))
        return admin_fail(a, OUTCOME_INVALID, NULL, "status must be %s to %s",
                          takes_open ? "pending or running" : "failed, cancelled or succeeded",
                          verbs[action]);
    // A retry that was cancelled before it was queued still stops its key.
    if (span_is_null(status) && (takes_open || !json_bool(json_get(query, "stopped"))))
        query = value_with_text(a->arena, query, "status",
                                span_of(takes_open ? "unfinished" : "failed"));
    query = value_with_text(a->arena, query, "bulk", span_of(resumes ? "resume" : verbs[action]));
    return (struct admin_reply){.value = query};
}

// The reply's value is the filter of the request's page.
static struct admin_reply bulk_filter(struct admin *a, enum bulk_action action,
                                      const struct json_value *request)
{
    struct admin_reply eligible = eligible_runs(a, action, request);
    if (eligible.error != NULL)
        return eligible;
    const struct json_value *query = eligible.value;
    if (json_bool(json_get(request, "dry_run")))
        query = value_with_true(a->arena, query, "dry_run");
    int64_t limit;
    if (!json_integer(json_get(request, "limit"), &limit))
        limit = BULK_PAGE;
    query = value_with_integer(a->arena, query, "limit", limit);
    if (json_get(request, "among") != NULL)
        query = value_with(a->arena, query, "among", json_get(request, "among"));
    query = value_with(a->arena, query, "cursor", json_get(request, "cursor"));
    return (struct admin_reply){.value = query};
}

static struct admin_reply bulk_targets(struct admin *a, enum bulk_action action,
                                       const struct json_value *request)
{
    struct admin_reply filter = bulk_filter(a, action, request);
    return filter.error != NULL ? filter : read_page(a, filter.value);
}

struct admin_reply admin_bulk_candidates(struct admin *a, enum bulk_action action,
                                         const struct json_value *request)
{
    struct admin_reply filter = bulk_filter(a, action, request);
    if (filter.error != NULL || !resolve_filter(a, &filter.value))
        return a->failure;
    return admin_query(a, &query_runs,
                       value_with_integer(a->arena, filter.value, "candidates", CANDIDATES_MAX));
}

static bool contains(const struct json_value *ids, struct span id)
{
    for (struct json_iter it = json_iter(ids); json_next(&it);)
        if (span_eq(json_text(it.value), id))
            return true;
    return false;
}

// The run as this bulk retry lists it on some page, or NULL.
static const struct json_value *listed(struct admin *a, const struct json_value *filter,
                                       struct span id)
{
    if (json_get(filter, "run") != NULL && !contains(json_get(filter, "run"), id))
        return NULL;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *ids = json_new_array(b);
    json_push(b, ids, json_new_text(b, id));
    filter = value_with(a->arena, filter, "run", json_seal(b, ids));
    struct admin_reply page =
        bulk_targets(a, BULK_RETRY, value_with(a->arena, NULL, "filter", filter));
    const struct json_value *run = json_at(json_get(page.value, "items"), 0);
    return span_eq(value_text(run, "run_id"), id) ? run : NULL;
}

enum { FOLLOWERS_MAX = 2000 }; // that one request looks up

struct followers {
    struct span ids[FOLLOWERS_MAX];
    bool retried[FOLLOWERS_MAX];
    size_t n;
};

// Whether this bulk retry reaches the run and every later attempted run of its key, on any page or
// in a request that the caller announces.
static bool also_retries(struct admin *a, const struct json_value *request, struct span id,
                         struct followers *known)
{
    size_t first = known->n;
    bool retried = true;
    while (retried && !span_is_null(id) && !contains(json_get(request, "also_retried"), id)) {
        size_t i = 0;
        while (i < known->n && !span_eq(known->ids[i], id))
            i++;
        if (i < known->n || i == FOLLOWERS_MAX) {
            retried = i < first && known->retried[i];
            break;
        }
        known->ids[known->n++] = id;
        const struct json_value *run = listed(a, json_get(request, "filter"), id);
        retried = run != NULL;
        id = value_text(run, "next_follower");
    }
    while (first < known->n)
        known->retried[first++] = retried;
    return retried;
}

// Names the run, so a task that was resubmitted since it was listed is left alone.
static const struct json_value *record_for(struct admin *a, struct admin_actor who,
                                           enum bulk_action action,
                                           const struct json_value *request,
                                           const struct json_value *run, struct followers *known)
{
    char id[UUID_TEXT_SIZE];
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *record = json_new_object(b);
    json_put_text(b, record, "type", span_of(verbs[action]));
    json_put_text(b, record, "tenant_id", value_text(run, "tenant_id"));
    json_put_text(b, record, "run_id", value_text(run, "run_id"));
    json_put_text(b, record, "request_id", span_of(uuid_format(uuid_v7(), id)));
    json_put_text(b, record, "by", value_utf8(a->arena, span_of(who.by)));
    if (who.reason != NULL)
        json_put_text(b, record, "reason", value_utf8(a->arena, span_of(who.reason)));
    static const char *const options[] = {"resume",
                                          "fresh",
                                          "from",
                                          "reuse",
                                          "undo",
                                          "leave",
                                          "split",
                                          "no_undo",
                                          "dry_run",
                                          "allow_superseded",
                                          "allow_after_hook",
                                          "allow_succeeded",
                                          "keep"};
    for (size_t i = 0; i < COUNT_OF(options); i++)
        if (json_kind(json_get(request, options[i])) != JSON_NULL)
            json_put_copy(b, record, options[i], json_get(request, options[i]));
    if (action == BULK_RETRY) {
        json_put_bool(b, record, "in_bulk", true);
        struct span later = value_text(run, "followed_by");
        if (!span_is_null(later) && also_retries(a, request, later, known) &&
            also_retries(a, request, value_text(run, "next_follower"), known))
            json_put_text(b, record, "followed_by", later);
    }
    return json_seal(b, record);
}

// Whether the request starts a new run, and so can share a transaction with others.
static bool starts_run(enum bulk_action action, const struct json_value *request,
                       const struct json_value *run)
{
    return action == BULK_RETRY && !json_bool(json_get(request, "split")) &&
           (!is_unfinished(value_text(run, "status")) || retry_replaces_run(request));
}

// Turns a refusal of one run into an item of the reply.
static struct admin_reply as_item(struct admin *a, const struct json_value *request,
                                  struct admin_reply reply)
{
    bool dry_run = json_bool(json_get(request, "dry_run"));
    struct span detail = value_text(reply.value, "detail");
    if (reply.outcome == OUTCOME_NOT_ALLOWED && detail.n > 0)
        reply.value =
            value_with_text(a->arena, reply.value, dry_run ? "refusal" : "warning", detail);
    bool has_names = json_get(request, "from") != NULL || retry_has_decisions(request);
    if (reply.error == NULL ||
        reply.outcome != (has_names ? OUTCOME_INVALID : OUTCOME_CHECK_FAILED))
        return reply;
    // This run lacks the step, or its journal cannot be read for a preview. The others go on.
    a->failure = (struct admin_reply){0};
    const struct json_value *item = value_with_text(
        a->arena, NULL, dry_run && has_names ? "refusal" : "warning", span_of(reply.error));
    return admin_value_reply(
        a, reply.outcome,
        value_with_text(a->arena, item, "outcome",
                        dry_run ? SPAN_NULL : span_of(outcome_word(reply.outcome))));
}

static struct admin_reply apply_to_run(struct admin *a, struct admin_actor who,
                                       enum bulk_action action, const struct json_value *request,
                                       const struct json_value *run)
{
    if (starts_run(action, request, run)) // in a dry run
        return as_item(a, request, admin_retry_summary(a, request));
    if (action == BULK_RETRY && !json_bool(json_get(request, "split")))
        return admin_retry_now(a, request, json_bool(json_get(request, "dry_run")));
    return as_item(a, request, admin_control(a, json_write(request, a->arena), who.via, who.by));
}

// Returns a reply for each run. It is empty for a run that was not reached because of an error.
static struct admin_reply *apply_to_runs(struct admin *a, struct admin_actor who,
                                         enum bulk_action action, const struct json_value *request,
                                         const struct json_value *runs)
{
    bool dry_run = json_bool(json_get(request, "dry_run"));
    size_t n = json_count(runs), batched = 0;
    struct admin_reply *replies = arena_array(a->arena, n + 1, sizeof(*replies));
    bool has_preview = action == BULK_CANCEL || action == BULK_RETRY;
    if (dry_run && (!has_preview || !json_bool(json_get(request, "preview"))))
        return replies;
    const struct json_value **records = arena_array(a->arena, n + 1, sizeof(*records));
    size_t *positions = arena_array(a->arena, n + 1, sizeof(*positions));
    struct followers *known = arena_alloc(a->arena, sizeof(*known));
    for (struct json_iter it = json_iter(runs); json_next(&it);) {
        const struct json_value *record = record_for(a, who, action, request, it.value, known);
        if (!dry_run && (action == BULK_CANCEL || starts_run(action, record, it.value))) {
            positions[batched] = it.index;
            records[batched++] = record;
            continue;
        }
        replies[it.index] = apply_to_run(a, who, action, record, it.value);
        if (replies[it.index].error != NULL)
            return replies;
    }
    struct admin_reply *applied = action == BULK_CANCEL
                                      ? admin_cancel_all(a, records, batched, who.via, who.by)
                                      : admin_retry_all(a, records, batched, who.via, who.by);
    for (size_t i = 0; i < batched; i++)
        replies[positions[i]] = as_item(a, records[i], applied[i]);
    return replies;
}

struct admin_reply admin_bulk(struct admin *a, struct admin_actor who, enum bulk_action action,
                              const struct json_value *request)
{
    struct admin_reply page = bulk_targets(a, action, request);
    if (page.error != NULL)
        return page;
    bool dry_run = json_bool(json_get(request, "dry_run"));
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_object(b), *items = json_new_array(b);
    int64_t matched = 0, applied = 0, refusals = 0;
    const struct json_value *runs = json_get(page.value, "items");
    struct admin_reply *replies = apply_to_runs(a, who, action, request, runs), failure = {0};
    for (struct json_iter it = json_iter(runs); json_next(&it); matched++) {
        struct admin_reply reply = replies[it.index];
        if (reply.error != NULL && failure.error == NULL)
            failure = reply;
        if (reply.error != NULL || (!dry_run && reply.value == NULL))
            continue; // the audit log still counts the runs that were changed
        if (!dry_run) {
            bool done = outcome_class(reply.outcome) == CLASS_DONE;
            applied += done;
            a->audit.applied += done;
            a->audit.refused += !done;
        }
        struct json_node *item = json_new_copy(b, it.value);
        json_put_text(b, item, "outcome", dry_run ? SPAN_NULL : value_text(reply.value, "outcome"));
        if (json_count(json_get(reply.value, "undos")) > 0)
            json_put_integer(b, item, "undos", (int64_t)json_count(json_get(reply.value, "undos")));
        if (json_get(reply.value, "parent") != NULL)
            json_put_copy(b, item, "parent", json_get(reply.value, "parent"));
        if (value_text(reply.value, "refusal").n > 0) {
            json_put_copy(b, item, "refusal", json_get(reply.value, "refusal"));
            refusals++;
        }
        if (json_count(json_get(reply.value, "repeats")) > 0)
            json_put_copy(b, item, "repeats", json_get(reply.value, "repeats"));
        if (json_count(json_get(reply.value, "after_cut")) > 0)
            json_put_copy(b, item, "after_cut", json_get(reply.value, "after_cut"));
        if (value_text(reply.value, "warning").n > 0)
            json_put_copy(b, item, "warning", json_get(reply.value, "warning"));
        json_push(b, items, item);
    }
    if (failure.error != NULL)
        return a->failure = failure;
    json_put_bool(b, result, "dry_run", dry_run);
    json_put_integer(b, result, "matched", matched);
    json_put_integer(b, result, "applied", applied);
    json_put_integer(b, result, "refused", dry_run ? refusals : matched - applied);
    json_put_node(b, result, "items", items);
    json_put_text(b, result, "next_cursor", value_text(page.value, "next_cursor"));
    return admin_reply(OUTCOME_OK, b, result, SPAN_NULL);
}
