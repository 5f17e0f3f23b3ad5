// Inspecting and repairing one run. Ownership, threads and errors are as in admin.h. Replies have
// the fields that console/api/openapi.json describes.
#ifndef HOLDFAST_ADMIN_REPAIR_H
#define HOLDFAST_ADMIN_REPAIR_H

#include "admin/admin.h"

// The step attempts of an SDK run, decrypted and masked: {"run_id", "items", "truncated"}. A null
// tenant is the default one, and a null name selects all steps.
struct admin_reply admin_steps(struct admin *a, struct span tenant, const char *task_or_run,
                               struct span name);

// Corrects an operator's resolution. Uses operation_id, revision, who, why, verdict, result and
// remote_id of `item`; `seen` is the operator's evidence.
struct admin_reply admin_op_correct(struct admin *a, struct op_act item, const char *seen);

// Whether `result` (JSON) fits the result_schema that the operation's tool declares, if any.
// False: a->failure is set, with OUTCOME_INVALID for a mismatch. `ret_warning` names the keywords
// that were not checked, and an undo that needs the `remote_id` if that is null. It may be NULL.
MUST_CHECK bool admin_result_fits(struct admin *a, struct span operation_id, struct span result,
                                  struct span remote_id, const char **ret_warning);
// Adds the warning, if any, to the "detail" of a successful reply.
struct admin_reply admin_with_warning(struct admin *a, struct admin_reply reply,
                                      const char *warning);

#endif
