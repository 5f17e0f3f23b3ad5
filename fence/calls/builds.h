/* Bindings of the functions in schemas/sql/functions/builds. Ownership, threads and errors are as
 * in fence/fence.h. Every call can be repeated. */
#ifndef HOLDFAST_FENCE_CALLS_BUILDS_H
#define HOLDFAST_FENCE_CALLS_BUILDS_H

#include "fence/fence.h"
#include "schemas/codec/json.h"

/* Take and return one document, as in fence/calls/documents.h. */
extern const struct db_call query_services, move_names, release_service;
extern const struct db_call query_builds, ramp_build, promote_build, move_runs;

/* Calls give_back_run() or give_back_call(). On OK, *ret is released, waiting, no_build or
 * not_holder. */
MUST_CHECK enum outcome builds_give_back_run(struct fence *f, struct span query,
                                             struct arena *arena, enum outcome *ret);
MUST_CHECK enum outcome builds_give_back_call(struct fence *f, struct span query,
                                              struct arena *arena, enum outcome *ret);

/* Calls build_report(). On OK, *ret is its document. */
MUST_CHECK enum outcome builds_report(struct fence *f, struct span query, struct arena *arena,
                                      const struct json_value **ret);
/* The same for report_failing(). */
MUST_CHECK enum outcome builds_report_failing(struct fence *f, struct span query,
                                              struct arena *arena, const struct json_value **ret);
/* The same for admit_build(). */
MUST_CHECK enum outcome builds_admit(struct fence *f, struct span query, struct arena *arena,
                                     const struct json_value **ret);

/* Lets a newer build replay the waiting runs that these items are about to cancel, so that they
 * register its undos. Blocks for up to three seconds. `on_ready`, unless NULL, is called for each
 * run that has become ready, with its last epoch. */
MUST_CHECK enum outcome
builds_replay_before_cancel(struct fence *f, const struct fence_cancel_item *items, size_t n,
                            void (*on_ready)(void *context, struct uuid run, int64_t epoch),
                            void *context);

#endif
