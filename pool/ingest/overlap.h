/* Finds the pods of another installation that compete with this one on Kafka.
 *
 * Every pod with the same topics.prefix, and so the same transactional IDs, joins one wake-ups
 * group. Every pod that could take this installation's records joins ingest.group. The database
 * knows which members of these groups are its own. Results live in the arena. Threads: any. */
#ifndef HOLDFAST_POOL_INGEST_OVERLAP_H
#define HOLDFAST_POOL_INGEST_OVERLAP_H

#include "base/text.h"
#include "broker/broker.h"
#include "config/config.h"
#include "schemas/codec/json.h"

/* Sets *ret to the query of foreign_members(): the members that would compete if they were not this
 * installation's own. A group that Kafka refuses to describe counts as empty. False: Kafka did not
 * answer. */
MUST_CHECK bool overlap_members(struct broker *broker, const struct config *cfg, int timeout_ms,
                                struct arena *arena, const struct json_value **ret,
                                struct broker_error *ret_error);

/* What the reply of foreign_members() shows. Both are NULL if there is no overlap. */
struct overlap {
    const char *problem, *fix;
};
struct overlap overlap_explain(const struct config *cfg, const struct json_value *reply,
                               struct arena *arena);

/* Whether a pod may start: not on a database that has never taken work, while there is an overlap.
 * Otherwise it sets `why`. *failures starts at 0, and counts the calls that Kafka did not answer.
 */
bool overlap_allows_start(struct broker *broker, const struct config *cfg, int *failures,
                          struct text *why);

#endif
