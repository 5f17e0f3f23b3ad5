// The steps that cancellations, signals and retries share. Memory belongs to a->arena.
#ifndef HOLDFAST_ADMIN_RUNS_CONTROL_INT_H
#define HOLDFAST_ADMIN_RUNS_CONTROL_INT_H

#include "admin/repair_int.h"
#include "schemas/messages/message.h"

struct control_answer {
    enum outcome outcome;
    struct span first_outcome;
    struct uuid run_id;
    struct span status;
    struct db_texts operations;
    const char *operations_are; // the member's name and the sentence's beginning
    struct span warning;
};

// Decodes a request like a record of the tasks topic. False: see a->failure.
bool control_decode(struct admin *a, const struct json_value *request, const char *via,
                    const char *by, struct message *ret);
// Opens and connects a->lane.
enum outcome control_connect(struct admin *a, const char *via);
// The error for a failed call on a->lane.
struct admin_reply control_failure(struct admin *a, enum outcome outcome);
struct admin_reply control_reply(const struct control_answer *answer, struct arena *arena);

// Applies `count` requests from the position `first` in one transaction on a->lane.
typedef enum outcome control_sender(struct admin *a, void *context, size_t first, size_t count);
// Sends n requests in order, several at a time. Returns how many were applied. If that is less than
// n, see a->failure.
size_t control_send_all(struct admin *a, const char *via, size_t n, control_sender *send,
                        void *context);

// Retries the runs of n different tasks, in order, and returns a reply for each request. After a
// database error, the requests that were not yet sent have that error too.
struct admin_reply *admin_retry_all(struct admin *a, const struct json_value *const *requests,
                                    size_t n, const char *via, const char *by);
// The same for cancellations, which all have no_undo or all lack it. A reply has the "undos" that
// its cancellation has started.
struct admin_reply *admin_cancel_all(struct admin *a, const struct json_value *const *requests,
                                     size_t n, const char *via, const char *by);
// Cancels a run and starts an operator's rollback of it.
struct admin_reply admin_cancel_with_rollback(struct admin *a, const struct json_value *request,
                                              const char *via, const char *by);

#endif
