/* Agreement with the other live pods of the consumer group. A pod applies their sources to the
 * events that its own skip, and starts to read only when they apply its sources too. */
#ifndef HOLDFAST_POOL_INGEST_PEERS_INT_H
#define HOLDFAST_POOL_INGEST_PEERS_INT_H

#include "schemas/codec/json.h"
#include "schemas/messages/format.h"
#include "schemas/messages/source.h"

struct peers;

/* `cfg` must outlive the result. */
MUST_CHECK struct peers *peers_new(const struct config *cfg);
void peers_free(struct peers *peers);

/* The "config" field of this pod's report. Thread: sweep. */
struct json_node *peers_describe(struct peers *peers, struct json_builder *b, struct arena *arena);
/* Takes the reply to a report that keeps this pod live until monotonic time `until_us`. Returns
 * true if the next report should follow soon. Thread: sweep. */
bool peers_update(struct peers *peers, struct span reply, int64_t until_us);

/* False until the other pods apply this pod's sources, and while its report has expired, because
 * new pods then no longer wait for it. Always true without sources. Thread: any. */
bool peers_allow_reading(struct peers *peers);
/* As format_convert() and source_decode(), with this pod's sources first and then those of the
 * others. False: the event waits for a schema or for a choice, so call again later.
 * Thread: that of `schemas`. */
MUST_CHECK bool peers_decode(struct peers *peers, const struct schema_lookup *schemas,
                             const struct raw_record *record, struct arena *arena,
                             struct source_requests *ret);
/* Counts an event whose record key does not keep the order that its handler needs. Does nothing
 * unless this pod has a source of that name. Thread: any. */
void peers_count_spread(struct peers *peers, struct span source);

#endif
