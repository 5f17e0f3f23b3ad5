/* Shared by seal.c and seal_document.c. */
#ifndef HOLDFAST_SCHEMAS_PROTECT_SEAL_INT_H
#define HOLDFAST_SCHEMAS_PROTECT_SEAL_INT_H

#include "schemas/protect/seal.h"

/* seal_open() for a parsed value, which must be encrypted (see seal_key_of()). */
MUST_CHECK enum seal_result seal_open_parsed(const struct seal *seal, const struct json_value *v,
                                             struct span place, struct arena *arena,
                                             struct span *ret, struct span *ret_why);

#endif
