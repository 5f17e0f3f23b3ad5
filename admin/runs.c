// Lists runs by filter, and retries or cancels them in bulk.
#include "admin/query_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "schemas/codec/rfc3339.h"

enum { BULK_PAGE = 100, AGE_DIGITS = 5, SEARCH_MS = 1000 };

static bool is_unfinished(struct span status)
{
    return span_eq_text(status, "pending") || span_eq_text(status, "running");
}

static bool is_finished(struct span status)
{
    return span_eq_text(status, "succeeded") || span_eq_text(status, "failed") ||
           span_eq_text(status, "cancelled");
}

// Accepts an RFC 3339 time, or an age such as "15m".
static bool parse_time(struct span text, int64_t *ret_us)
{
    static const char units[] = "smhd";
    static const int64_t seconds[] = {1, 60, 3600, 86400};
    size_t digits = strspn(text.p, "0123456789");
    const char *unit = digits + 1 == text.n ? strchr(units, text.p[digits]) : NULL;
    if (unit == NULL || digits == 0 || digits > AGE_DIGITS)
        return rfc3339_parse(text, ret_us) && *ret_us >= RFC3339_MIN_US &&
               *ret_us <= RFC3339_MAX_US;
    *ret_us = clock_wall_us() - strtol(text.p, NULL, 10) * seconds[unit - units] * CLOCK_SECOND;
    return true;
}

static struct admin_reply read_page(struct admin *a, const struct json_value *query)
{
    static const char *const bounds[] = {"since", "until"};
    for (size_t i = 0; i < COUNT_OF(bounds); i++) {
        struct span given = value_text(query, bounds[i]);
        int64_t us;
        char text[RFC3339_SIZE];
        if (span_is_null(given))
            continue;
        if (!parse_time(given, &us))
            return admin_fail(
                a, OUTCOME_INVALID, NULL,
                "%s must be a time such as 2030-01-31T08:00:00Z, or an age such as 15m, 2h or 7d",
                bounds[i]);
        rfc3339_format(us, text);
        query = value_with_text(a->arena, query, bounds[i], span_of(text));
    }
    // One call examines a bounded slice. Continue for a while rather than return an empty page.
    for (int64_t deadline = clock_deadline_us(SEARCH_MS * CLOCK_MS);;) {
        struct admin_reply page = admin_query(a, &query_runs, query);
        struct span next = value_text(page.value, "next_cursor");
        if (span_is_null(next) || json_count(json_get(page.value, "items")) > 0 ||
            clock_mono_us() > deadline)
            return page;
        query = value_with_text(a->arena, query, "cursor", next);
    }
}

struct admin_reply admin_runs(struct admin *a, const struct json_value *query)
{
    struct span status = value_text(query, "status");
    if (!span_is_null(status) && !is_finished(status) && !is_unfinished(status))
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "status must be pending, running, succeeded, failed or cancelled");
    return read_page(a, query);
}

static struct admin_reply bulk_targets(struct admin *a, bool retry,
                                       const struct json_value *request)
{
    const struct json_value *query =
        value_with_true(a->arena, json_get(request, "filter"), "last_only");
    struct span status = value_text(query, "status");
    if (span_is_null(status))
        query =
            value_with_text(a->arena, query, "status", span_of(retry ? "failed" : "unfinished"));
    else if (retry ? !is_finished(status) : !is_unfinished(status))
        return admin_fail(a, OUTCOME_INVALID, NULL, "status must be %s",
                          retry ? "failed, cancelled or succeeded to retry"
                                : "pending or running to cancel");
    query = value_with_text(a->arena, query, "bulk", span_of(retry ? "retry" : "cancel"));
    int64_t limit;
    if (!json_integer(json_get(request, "limit"), &limit))
        limit = BULK_PAGE;
    query = value_with_integer(a->arena, query, "limit", limit);
    return read_page(a, value_with(a->arena, query, "cursor", json_get(request, "cursor")));
}

// Names the run, so a task that was resubmitted since it was listed is left alone.
static struct admin_reply apply_to_run(struct admin *a, struct admin_actor who, bool retry,
                                       const struct json_value *request,
                                       const struct json_value *run)
{
    char id[UUID_TEXT_SIZE];
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *record = json_new_object(b);
    json_put_text(b, record, "type", span_of(retry ? "retry" : "cancel"));
    json_put_text(b, record, "tenant_id", value_text(run, "tenant_id"));
    json_put_text(b, record, "run_id", value_text(run, "run_id"));
    json_put_text(b, record, "request_id", span_of(uuid_format(uuid_v7(), id)));
    json_put_text(b, record, "by", value_utf8(a->arena, span_of(who.by)));
    if (who.reason != NULL)
        json_put_text(b, record, "reason", value_utf8(a->arena, span_of(who.reason)));
    if (retry) {
        json_put_bool(b, record, "resume", json_bool(json_get(request, "resume")));
        json_put_bool(b, record, "fresh", json_bool(json_get(request, "fresh")));
    }
    return admin_control(a, json_build(b, record), who.via, who.by);
}

struct admin_reply admin_bulk(struct admin *a, struct admin_actor who, bool retry,
                              const struct json_value *request)
{
    struct admin_reply page = bulk_targets(a, retry, request);
    if (page.error != NULL)
        return page;
    bool dry_run = json_bool(json_get(request, "dry_run"));
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_object(b), *items = json_new_array(b);
    int64_t matched = 0, applied = 0;
    for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);
         matched++) {
        struct admin_reply reply = {0};
        if (!dry_run) {
            reply = apply_to_run(a, who, retry, request, it.value);
            if (reply.error != NULL)
                return reply;
            bool done = outcome_class(reply.outcome) == CLASS_DONE;
            applied += done;
            a->audit.applied += done;
            a->audit.refused += !done;
        }
        struct json_node *item = json_new_copy(b, it.value);
        json_put_text(b, item, "outcome", value_text(reply.value, "outcome"));
        json_push(b, items, item);
    }
    json_put_bool(b, result, "dry_run", dry_run);
    json_put_integer(b, result, "matched", matched);
    json_put_integer(b, result, "applied", applied);
    json_put_integer(b, result, "refused", dry_run ? 0 : matched - applied);
    json_put_node(b, result, "items", items);
    json_put_text(b, result, "next_cursor", value_text(page.value, "next_cursor"));
    return admin_reply(OUTCOME_OK, b, result, SPAN_NULL);
}
