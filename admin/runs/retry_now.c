// Ends the backoff of an open run, or splits it.
#include "admin/repair_int.h"

bool retry_replaces_run(const struct json_value *request)
{
    return json_bool(json_get(request, "fresh")) || !span_is_null(value_text(request, "from"));
}

struct admin_reply admin_split(struct admin *a, const struct json_value *request)
{
    if (retry_replaces_run(request) || retry_has_decisions(request) ||
        json_bool(json_get(request, "resume")))
        return admin_fail(a, OUTCOME_INVALID, NULL, "split excludes the other options of a retry");
    return admin_act(a, &request_split, admin_repair_query(a, request));
}

struct admin_reply admin_retry_now(struct admin *a, const struct json_value *request, bool dry_run)
{
    const char *refusal = "the run is open, so --reuse, --undo and --leave need --from";
    if (!retry_has_decisions(request)) {
        const struct json_value *query = admin_run_query(a, request);
        struct admin_reply reply = admin_act(
            a, &request_retry_now, dry_run ? value_with_true(a->arena, query, "dry_run") : query);
        if (reply.outcome != OUTCOME_NOT_ALLOWED)
            return dry_run && reply.error == NULL ? (struct admin_reply){0} : reply;
        refusal = "the run is no longer failing";
    }
    const struct json_value *item =
        value_with_text(a->arena, NULL, dry_run ? "refusal" : "warning", span_of(refusal));
    return admin_value_reply(
        a, OUTCOME_NOT_ALLOWED,
        value_with_text(a->arena, item, "outcome", dry_run ? SPAN_NULL : SPAN_LIT("not_allowed")));
}
