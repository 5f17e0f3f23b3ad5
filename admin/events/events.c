// Keyed events: the list, and the replay of one that became a dead letter.
#include "admin/query_int.h"

#include "fence/calls/keyed_events.h"

struct admin_reply admin_events(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_events, query);
}

struct admin_reply admin_store_event(struct admin *a, const struct message *event)
{
    if (a->lane == NULL)
        CHECK(fence_open(a->cfg, "replay", 0, &a->lane) == OUTCOME_OK);
    struct fence_stored_event *row = NULL;
    enum outcome outcome = fence_connect(a->lane, a->cfg->postgres.connect_timeout_ms * 1000);
    if (outcome == OUTCOME_OK)
        outcome = fence_store_events(a->lane, &event, 1, a->arena, &row);
    if (outcome != OUTCOME_OK)
        return admin_fail(a, outcome, "run holdfast doctor; replaying again is safe",
                          "PostgreSQL: %s: %s", outcome_sentence(outcome), fence_error(a->lane));
    return admin_request_reply(
        a, value_with_text(a->arena, NULL, "outcome", span_of(outcome_word(row->outcome))));
}
