// The secret of `holdfast up`: the password of its database logins, and the token of its API.
// Threads: main.
#ifndef HOLDFAST_CLI_DEV_SECRET_H
#define HOLDFAST_CLI_DEV_SECRET_H

#include <stdio.h>

#include "base/check.h"

enum { SECRET_MIN = 16, SECRET_MAX = 64 };

// Reads the file, and creates it if it is missing. The secret needs no quoting in a URL or in SQL.
// Errors are printed.
MUST_CHECK bool secret_load(const char *path, char ret[SECRET_MAX + 1]);
// Replaces a file with an empty one that only this user can read. NULL with errno.
FILE *secret_create_file(const char *path);

#endif
