/* Encrypts the lines that handlers, workers and tools print, before they are logged. */
#ifndef HOLDFAST_SCHEMAS_PROTECT_SEAL_LOG_H
#define HOLDFAST_SCHEMAS_PROTECT_SEAL_LOG_H

#include "base/text.h"
#include "config/config.h"

/* Call once, before any program starts. `cfg` must outlive the programs. */
void seal_log_start(const struct config *cfg);
bool seal_log_is_on(void);
/* The line itself, or its encrypted form in `buffer`. Thread: any. */
struct span seal_log_line(struct span line, struct text *buffer);

#endif
