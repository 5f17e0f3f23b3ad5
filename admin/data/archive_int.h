// An append-only file of JSON lines, locked against other purges. Threads: one at a time.
// Functions return NULL on success, or a static description of the error.
#ifndef HOLDFAST_ADMIN_ARCHIVE_INT_H
#define HOLDFAST_ADMIN_ARCHIVE_INT_H

#include "base/check.h"
#include "base/span.h"

// Creates the file durably, with mode 0600, if it does not exist. The caller closes *ret_fd.
MUST_CHECK const char *archive_open(const char *path, int *ret_fd);
// Returns once the lines are on disk. After an error, the file is truncated to its previous size.
MUST_CHECK const char *archive_append(int fd, struct span lines);

#endif
