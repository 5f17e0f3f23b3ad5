// Turns the bytes of a file that a user saved or typed into UTF-8 text, with ICU.
//
// A byte-order mark names the encoding, and is removed. A file without one is UTF-8. Nothing is
// guessed: the same byte is a different letter in each Windows code page.
// Errors are errno values. Thread: one at a time for each text_file.
#ifndef HOLDFAST_BASE_TEXT_FILE_H
#define HOLDFAST_BASE_TEXT_FILE_H

#include <stdio.h>

#include "base/arena.h"
#include "base/text.h"

#define TEXT_FILE_REPLACEMENT "\uFFFD"

// Set `bytes`, and optionally `replace`. Zero the rest.
struct text_file {
    FILE *bytes;  // borrowed
    bool replace; // bytes that are invalid in the encoding become U+FFFD instead of an error

    bool replaced; // that has happened
    int error;     // EILSEQ: invalid bytes; EINVAL: a NUL; EFBIG: too large; or that of a read

    struct text_decoder *decoder;
};

// Appends the next piece of text, of at most 32 KiB, to `out`. False at the end of the file, or
// with `error` set. The text before an error is returned first.
MUST_CHECK bool text_file_next(struct text_file *f, struct text *out);
// Frees the decoder and erases its buffers. It does not close `bytes`.
void text_file_free(struct text_file *f);

// Reads the rest of the file into the arena, followed by a NUL, and frees the decoder. `max_bytes`
// limits the UTF-8 text. The null span: `error` is set.
MUST_CHECK struct span text_file_read(struct text_file *f, size_t max_bytes, struct arena *arena);

// strerror() for `error`, with the fix if the encoding is at fault. Static.
const char *text_file_problem(int error);

#endif
