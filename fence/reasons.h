/* Encrypts the text parameters p_reason and p_why of a call, and decrypts reasons wherever its
 * result contains them, so that a new SQL function needs no code for either. Copies live in the
 * arena. Threads: any. */
#ifndef HOLDFAST_FENCE_REASONS_H
#define HOLDFAST_FENCE_REASONS_H

#include "db/db.h"
#include "schemas/protect/seal.h"

/* Replaces the arguments of db_call() with copies. */
void reasons_seal(const struct seal *seal, const struct db_call *call, const void **scalars,
                  const struct db_group **groups, struct arena *arena);
/* Changes the rows in place. ret_rows is as db_call() takes it. */
void reasons_open(const struct seal *seal, const struct db_call *call, const void *ret_rows,
                  size_t n, struct arena *arena);

#endif
