/* What an operation that undoes another one is told: a template of the undone tool's declaration
 * (compensate_request, remote_cancel_request), filled in from the operation that it undoes.
 *
 * References may point into
 *   {"operation_id", "key", "run_id", "tenant_id", "task_id", "step_id", "remote_id", "request",
 *    "result"}
 * where remote_id and result are there only when the remote has told them. An empty template is
 * {"operation_id", "key", "remote_id", "result"} as they are, null where they are not known. Pure;
 * everything lives in the arena. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_UNDO_H
#define HOLDFAST_SCHEMAS_MESSAGES_UNDO_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "base/uuid.h"

/* The compensate_request of a registered undo whose own request has references, and so is the
 * template. Release 0.10.0 refuses this value, so it never sends the references as data. */
#define UNDO_OWN_TEMPLATE "{\"$ref\":\"/template\"}"
#define UNDO_WITHOUT_CALL "the undo of a step cannot have references ($ref), because it undoes no call"

struct undo_source {
    struct span operation_id, key, tenant_id, task_id, step_id;
    struct uuid run_id;
    struct span remote_id;       /* null: not known */
    struct span request, result; /* JSON texts; null: not known */
    bool null_is_result;         /* of a function; other tools also record null for a lost result */
};

/* The canonical request. False: *ret_why is a sentence with the place. */
MUST_CHECK bool undo_request(struct span template, const struct undo_source *of,
                             struct arena *arena, struct span *ret_body, struct span *ret_why);

/* Can it ever be filled in? False: *ret_why is a sentence with the place. */
MUST_CHECK bool undo_template_check(struct span template, struct arena *arena,
                                    struct span *ret_why);

#endif
