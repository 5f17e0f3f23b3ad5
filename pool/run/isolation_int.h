/* Crash isolation: finds the run that crashes a process, so that the runs beside it keep their
 * attempts. Suspects share a process with fewer and fewer other runs.
 *
 * When an SDK process crashes, the pod survives and remembers the suspects here. When the pod
 * crashes, the attempt counts in the database identify them (admit_runs.sql), and this module
 * decides when the next one may start. */
#ifndef HOLDFAST_POOL_RUN_ISOLATION_INT_H
#define HOLDFAST_POOL_RUN_ISOLATION_INT_H

#include "pool/run/session_int.h"

struct isolation;

/* Never NULL. isolation_free() releases it. */
MUST_CHECK struct isolation *isolation_new(void);
void isolation_free(struct isolation *i);

/* After a pod crash. Any thread may call these. */

/* The number of suspects that the next claim may start: 0 or 1. */
int32_t isolation_admissible(struct isolation *i);

/* Call once when the session takes a slot, and once when it frees it. isolation_leave() returns
 * true if the session was the last one that kept suspects out. */
void isolation_enter(struct isolation *i, const struct session *s);
bool isolation_leave(struct isolation *i, const struct session *s);

/* A handler has not yet read a run that is being retried, so suspects stay out a little longer. */
void isolation_extend(struct isolation *i);

/* After an SDK process crash. Only the worker module's thread may call these. */

/* Records that the run was one of `runs` in a process that crashed. Returns true if it was alone,
 * and so must be charged an attempt. */
MUST_CHECK bool isolation_note_crash(struct isolation *i, struct uuid run_id, size_t runs);
/* The same for a graceful shutdown that interrupted the run. Task code can cause one, as with
 * Java's System.exit(), so it counts as a crash from the tenth time without isolation_note_save().
 */
MUST_CHECK bool isolation_note_shutdown(struct isolation *i, struct uuid run_id, size_t runs);
void isolation_note_save(struct isolation *i, struct uuid run_id);

/* The most runs that may share a process with this one, itself included; 0 means no limit. */
size_t isolation_group_size(struct isolation *i, struct uuid run_id);

/* The run reached a decision, so it is no longer a suspect. */
void isolation_clear(struct isolation *i, struct uuid run_id);
/* A suspect waits for its turn at this monotonic time. Without recent progress, that is an outage.
 */
void isolation_note_waiting(const struct isolation *i, int64_t now_us);

#endif
