// Percent-encoding for URLs and forms. Threads: any.
#ifndef HOLDFAST_BASE_URL_H
#define HOLDFAST_BASE_URL_H

#include "base/text.h"

// Appends `value` with every byte percent-encoded except RFC 3986's unreserved characters.
void url_add_escaped(struct text *t, struct span value);

#endif
