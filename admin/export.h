// Rebuilds the events that ended stored runs. Thread: that of the admin.
#ifndef HOLDFAST_ADMIN_EXPORT_H
#define HOLDFAST_ADMIN_EXPORT_H

#include <stdio.h>

#include "admin/admin.h"
#include "base/uuid.h"

// Writes one line of JSON for each of the first runs, decrypted and masked, and skips those that
// are open or purged. Returns how many runs it has dealt with. 0: the admin's failure is set.
size_t admin_export(struct admin *a, const struct uuid *runs, size_t n, FILE *out);

#endif
