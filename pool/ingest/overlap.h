/* Finds the pods of another installation that compete with this one on Kafka.
 *
 * Every pod with the same topics.prefix, and so the same transactional IDs, joins one wake-ups
 * group. Every pod that could take this installation's records joins ingest.group. The database
 * knows which members of these groups are its own. Results live in the arena. Threads: any. */
#ifndef HOLDFAST_POOL_INGEST_OVERLAP_H
#define HOLDFAST_POOL_INGEST_OVERLAP_H

#include "base/text.h"
#include "broker/members.h"
#include "config/config.h"
#include "schemas/codec/json.h"

#define OVERLAP_REFUSED_FIX                                                                        \
    "allow the consumers' login to DESCRIBE the pods' groups, or check yourself that no other "    \
    "installation uses this topics.prefix or ingest.group"

/* Sets *ret to the query of foreign_members(): the members that would compete if they were not this
 * installation's own. REFUSED: Kafka would not describe a group, and *ret has only the members of
 * the other. RETRY: Kafka did not answer, and *ret is not set. */
MUST_CHECK enum broker_result overlap_members(struct broker_groups *groups,
                                              const struct config *cfg, int timeout_ms,
                                              struct arena *arena, const struct json_value **ret,
                                              struct broker_error *ret_error);

/* Logs the first refusal of overlap_members() in this process. */
void overlap_note_refusal(const struct broker_error *error);

/* What the reply of foreign_members() shows. Both are NULL if there is no overlap. */
struct overlap {
    const char *problem, *fix;
};
struct overlap overlap_explain(const struct config *cfg, const struct json_value *reply,
                               struct arena *arena);

/* What a waiting pod has seen so far. It starts as all zeros; the caller frees `alive`. */
struct overlap_wait {
    int64_t first_us;  /* when an overlap was first seen, on the monotonic clock; 0: never */
    struct text alive; /* the last overlap seen over a session timeout after that, and its fix */
};

/* Whether a pod may start: not on a database that has never taken work, while there is an overlap,
 * nor ever after one that outlasted the session timeout, nor while Kafka does not answer. Otherwise
 * it sets `why`. */
bool overlap_allows_start(struct broker_groups *groups, const struct config *cfg,
                          struct overlap_wait *wait, struct text *why);

#endif
