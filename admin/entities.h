// The states of entities. Ownership, threads and errors are as in admin.h. Each query has "name"
// and optionally "tenant". A name that is not an entity's is the error OUTCOME_MISSING.
#ifndef HOLDFAST_ADMIN_ENTITIES_H
#define HOLDFAST_ADMIN_ENTITIES_H

#include "admin/admin.h"

// The decrypted state of "key", as getEntity describes it. If a mask changes the state, the result
// is the error OUTCOME_NOT_ALLOWED unless the query has "allow_masked". Note: the state as JSON
// text, which `value` lacks.
struct admin_reply admin_entity(struct admin *a, const struct json_value *query);
// One page of the keys that have a state.
struct admin_reply admin_entities(struct admin *a, const struct json_value *query);
// One page of the IDs of the stored tasks of "key". Does not check the name.
struct admin_reply admin_entity_tasks(struct admin *a, const struct json_value *query);
// Deletes the state of "key": {"outcome", "deleted", "detail"}.
struct admin_reply admin_delete_entity(struct admin *a, const struct json_value *query);

#endif
