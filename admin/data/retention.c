#include "admin/retention.h"

#include "admin/query_int.h"
#include "fence/calls/retention.h"
#include "fence/streams/erase.h"

struct admin_reply admin_retention(struct admin *a)
{
    return admin_query(a, &retention_policy, NULL);
}

struct admin_reply admin_disk_use(struct admin *a)
{
    return admin_query(a, &query_disk_use, NULL);
}

struct admin_reply admin_retention_set(struct admin *a, struct admin_actor who, const char *keep,
                                       const char *handler, const char *status)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "keep", span_of(keep));
    if (handler != NULL)
        query = value_with_text(a->arena, query, "handler", span_of(handler));
    if (status != NULL)
        query = value_with_text(a->arena, query, "status", span_of(status));
    if (!admin_audit_begin(a, who, "setRetention", query))
        return a->failure;
    return admin_audit_end(a, admin_query(a, &retention_set, query));
}

const char *admin_streams_word(const struct admin *a, bool deleted)
{
    return a->cfg->redis.url[0] == '\0' ? "not_configured" : deleted ? "deleted" : "failed";
}

struct admin_reply admin_erase(struct admin *a, struct admin_actor who, const char *tenant,
                               const char *task)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "task", span_of(task));
    if (!span_eq_text(value_text(query, "task"), task)) // the replacement could name another task
        return admin_fail(a, OUTCOME_INVALID, NULL, "the task ID is not valid UTF-8");
    query =
        value_with_text(a->arena, query, "tenant", span_of(tenant != NULL ? tenant : "default"));
    if (!admin_audit_begin(a, who, "eraseTask", query))
        return a->failure;
    struct admin_reply reply = admin_query(a, &erase_task, query);
    if (reply.error == NULL &&
        !outcome_from_word(value_text(reply.value, "outcome"), &reply.outcome))
        reply.outcome = OUTCOME_CHECK_FAILED;
    if (reply.error == NULL && reply.outcome == OUTCOME_OK) {
        bool deleted = stream_erase(a->cfg, json_get(reply.value, "run_ids"), true);
        reply = admin_value_reply(a, OUTCOME_OK,
                                  value_with_text(a->arena, reply.value, "streams",
                                                  span_of(admin_streams_word(a, deleted))));
    }
    return admin_audit_end(a, reply);
}
