// Undoes the escapes with which programs write a text into another text. Pure. Thread: any.
#ifndef HOLDFAST_BASE_UNESCAPE_H
#define HOLDFAST_BASE_UNESCAPE_H

#include "base/text.h"

enum escape {
    ESCAPE_BACKSLASH, // \/ or \u00fc
    ESCAPE_XML,       // &amp; or &#252;
    ESCAPE_URL,       // %2F
    ESCAPE_KINDS,
};

// Appends `text` with one level of such escapes undone. The result need not be valid UTF-8.
// False: the text has none, and `out` is of no use.
bool unescape(struct span text, enum escape kind, struct text *out);

#endif
