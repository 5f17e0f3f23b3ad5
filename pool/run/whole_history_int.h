/* Applies changes to a run's history, for handlers such as flow.h that need all of it in every
 * context. All texts are JSON arrays as in a context, and the null span is an empty one. Results
 * live in the arena or are one of the arguments. Threads: any. */
#ifndef HOLDFAST_POOL_RUN_WHOLE_HISTORY_INT_H
#define HOLDFAST_POOL_RUN_WHOLE_HISTORY_INT_H

#include "fence/fence.h"

struct merged_operations {
    struct span text;
    size_t added;    /* changes for operations that were not listed */
    size_t outdated; /* unsettled operations without a change, which may have settled since */
};

/* Replaces the operations that have a change, and appends the others. False if a text cannot be
 * parsed. */
MUST_CHECK bool whole_history_merge(struct span operations, struct span changes,
                                    struct arena *arena, struct merged_operations *ret);

/* The IDs of the unsettled operations. False if the text cannot be parsed. */
MUST_CHECK bool whole_history_unsettled(struct span operations, struct arena *arena,
                                        struct db_texts *ret);

/* A journal with the one row that a commit of `entries` has stored. */
struct span whole_history_row(struct uuid run_id, int64_t revision, struct span entries,
                              struct arena *arena);

/* The rows of `journal` followed by those of `rows`. */
struct span whole_history_append(struct span journal, struct span rows, struct arena *arena);

#endif
