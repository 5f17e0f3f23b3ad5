// Decrypts the encrypted values in JSON text of any shape and depth, such as a line of an archive.
// The result lives in the arena. Threads: any.
#ifndef HOLDFAST_SCHEMAS_PROTECT_SEAL_SCAN_H
#define HOLDFAST_SCHEMAS_PROTECT_SEAL_SCAN_H

#include "schemas/protect/seal.h"

// Each value is authenticated for the place that it names itself, so a value that was moved is not
// detected. Adds the number of values that stay encrypted to *left.
MUST_CHECK struct span seal_open_values(const struct seal *seal, struct span line,
                                        struct arena *arena, size_t *left);

#endif
