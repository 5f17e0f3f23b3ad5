// Decoding and comparison of text, with ICU. Thread: any; one at a time for each decoder.
#ifndef HOLDFAST_BASE_UNICODE_H
#define HOLDFAST_BASE_UNICODE_H

#include "base/arena.h"
#include "base/text.h"

// Set `charset`, and zero the rest. A byte-order mark takes precedence over it, and is removed.
struct unicode_decoder {
    const char *charset;
    struct UConverter *converter;
};

// Appends the next bytes of a stream to `out` as UTF-8. The first call needs the whole mark. False:
// the charset is not supported, or a byte is invalid in it; `out` then has the text before it.
MUST_CHECK bool unicode_decode(struct unicode_decoder *d, struct span bytes, bool is_last,
                               struct text *out);
void unicode_decoder_free(struct unicode_decoder *d);

// Each form equates all that the previous one does.
enum unicode_form {
    UNICODE_COMPOSED, // NFC: an accent may be a character of its own
    UNICODE_CASELESS, // NFKC_Casefold: without case, width, ligatures and zero-width characters
    UNICODE_PLAIN,    // also without accents, and with "-" for every dash
};
// Appends UTF-8 `text` to `out` in that form. An invalid byte becomes U+FFFD.
void unicode_normalize(struct span text, enum unicode_form form, struct text *out);

bool unicode_is_ascii(struct span text);

// Names the first character that an editor shows as nothing or as a plain space, for example
// "U+00A0 (NO-BREAK SPACE)". NULL if there is none. ASCII white space does not count.
const char *unicode_invisible(struct span text, struct arena *arena);

#endif
