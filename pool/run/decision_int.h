/* What a step decided, as the protected write will say it. All of it lives in the arena of its
 * step. */
#ifndef HOLDFAST_POOL_RUN_DECISION_INT_H
#define HOLDFAST_POOL_RUN_DECISION_INT_H

#include "schemas/codec/json.h"

#include "fence/fence.h"

struct decision {
    const char *word; /* for log and metric: "continue", "plan", "succeed", … */
    bool by_pool;     /* not a handler's: if it is refused, nothing else is offered instead */
#define FIELD(type, member, parameter) type member;
#include "fence/commit.tbl.h"
    struct fence_successor successor; /* of continue_as_new */
    bool keep;   /* the handler keeps the run's history, so its next context may be a delta */
    bool incompatible; /* the worker rejected the input and did not enter the function */
    bool replays; /* the handler has no SDK, but keeps a journal in their format */
    bool reload; /* write nothing: the handler needs a full context */
    bool own_delay; /* the handler chose retry_ms */
    bool saves_progress; /* of an unfinished step */
    bool replanned; /* see replan_back_off() */
    bool requested; /* the task asked for this retry, which uses no attempt */
    struct fence_intent *intents; /* their item is set when the batch is built, as that of events */
    size_t intent_n;
    struct span *wait_for;
    size_t wait_n;
    struct fence_event *events;
    size_t event_n;
    struct span *detach;
    size_t detach_n;
    struct span *consume;
    size_t consume_n;
};

static inline struct decision decision_empty(const char *word)
{
    return (struct decision){
        .word = word, .wait_until = DB_TIME_NULL, .wait_ms = DB_INT_NULL, .retry_ms = DB_INT_NULL};
}

/* Once it is written the run is nobody's. */
static inline bool decision_ends_lease(const struct decision *d)
{
    return d->release || !span_is_null(d->finish) || !span_is_null(d->wait_mode);
}

/* The run ends. Texts are JSON. */
struct decision decision_succeed(struct span output);
struct decision decision_fail(struct span failure);
/* The attempt failed: given back, due again after retry_ms; at the limit of attempts the run fails
 * with it. */
struct decision decision_retry(struct span failure, int64_t retry_ms);
/* {"reason","detail"} */
struct span decision_failure(struct arena *arena, const char *reason, struct span detail);
/* A string field of such a failure, or SPAN_NULL. "detail" may quote a payload. */
struct span decision_failure_field(struct span failure, const char *member, struct arena *arena);

#endif
