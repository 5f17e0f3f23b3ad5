// Reads a file that a user saved or typed as UTF-8 text.
//
// A byte-order mark names the encoding, and is removed. A file without one is UTF-8. Nothing is
// guessed: the same byte is a different letter in each Windows code page.
// Errors are errno values. Thread: one at a time for each text_file.
#ifndef HOLDFAST_BASE_TEXT_FILE_H
#define HOLDFAST_BASE_TEXT_FILE_H

#include <stdio.h>

#include "base/unicode.h"

// Set `bytes`, and zero the rest.
struct text_file {
    FILE *bytes; // borrowed

    int error;   // EILSEQ: invalid bytes; EINVAL: a NUL; EFBIG: too large; or that of a read
    size_t line; // of EILSEQ in text_file_read(), from 1

    struct unicode_decoder decoder;
    bool finished;
};

// Appends the next piece of text, of at most 32 KiB, to `out`. False at the end of the file, or
// with `error` set. The text before an error is returned first.
MUST_CHECK bool text_file_next(struct text_file *f, struct text *out);
// Frees the decoder. It does not close `bytes`.
void text_file_free(struct text_file *f);

// Reads the rest of the file into the arena, followed by a NUL, and frees the decoder. `max_bytes`
// limits the UTF-8 text. The null span: `error` is set.
MUST_CHECK struct span text_file_read(struct text_file *f, size_t max_bytes, struct arena *arena);

// strerror() for `error`, with the fix if the encoding is at fault. Static.
const char *text_file_problem(int error);

#endif
