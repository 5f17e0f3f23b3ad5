/* Times as producers print them; docs/reference/messages.md lists the forms. Pure; any thread. */
#ifndef HOLDFAST_SCHEMAS_CODEC_TIMESTAMP_H
#define HOLDFAST_SCHEMAS_CODEC_TIMESTAMP_H

#include "schemas/codec/rfc3339.h"

/* Returns NULL and sets *ret_us to Unix time in microseconds, or returns a static description of
 * the problem that continues a sentence after the field's name. */
MUST_CHECK const char *timestamp_parse(struct span text, int64_t *ret_us);

#endif
