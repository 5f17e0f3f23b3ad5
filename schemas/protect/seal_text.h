/* Encrypted free text: reasons, and the output of programs in the log
 * (docs/operations/stored-data.md).
 *
 *   $sealed:v1.KEY.MARK.DATA$
 *
 * SQL copies a reason between tables and into messages, so this form is not bound to a row and is
 * recognized inside any text. Results live in the arena. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_PROTECT_SEAL_TEXT_H
#define HOLDFAST_SCHEMAS_PROTECT_SEAL_TEXT_H

#include "schemas/protect/seal.h"

/* Returns the text itself if encryption is off or the text is null. */
MUST_CHECK struct span seal_text(const struct seal *seal, struct span text, struct arena *arena);
/* As seal_text(), but returns a blank or overlong reason as it is, so that SQL refuses it. */
MUST_CHECK struct span seal_reason(const struct seal *seal, struct span reason,
                                   struct arena *arena);
/* Encrypts each string of a JSON object, also in nested objects. Invalid JSON becomes null. */
MUST_CHECK struct span seal_texts_in(const struct seal *seal, struct span json,
                                     struct arena *arena);

enum seal_text_mode {
    SEAL_TEXT_PLAIN, /* inside plain text */
    SEAL_TEXT_JSON,  /* inside JSON strings */
    SEAL_TEXT_SHOW,  /* as SEAL_TEXT_JSON; an undeclared key becomes "sealed with KEY" */
};

struct opened_texts {
    struct span text; /* the input itself if it holds no encrypted text */
    size_t left;      /* encrypted texts that could not be decrypted, and stay as they are */
    /* Null, or why the JSON field "detail", "why" or "reply_headers" needs another key. */
    struct span missing_key;
};

MUST_CHECK struct opened_texts seal_open_texts(const struct seal *seal, struct span text,
                                               enum seal_text_mode mode, struct arena *arena);

#endif
