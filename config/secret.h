// Options given as HOLDFAST_..._FILE, whose files may be replaced while the process runs.
// Thread: any.
#ifndef HOLDFAST_CONFIG_SECRET_H
#define HOLDFAST_CONFIG_SECRET_H

#include "config/config.h"

// The file that the effective value of an option was read from, or NULL. Owned by cfg.
const char *config_secret_file(const struct config *cfg, const char *section, const char *name);

// The current contents of `file` without trailing newlines, for the caller to free(). NULL if
// `file` is NULL, unreadable, not text or empty, as during a rotation: keep the previous value.
MUST_CHECK char *config_secret_read(const char *file);

// The same for a caller that keeps no value: if `file` cannot be used, it returns the last contents
// that this process has read, and logs a warning. NULL if there are none. The result is in `arena`.
const char *config_secret_latest(struct arena *arena, const char *file);

#endif
