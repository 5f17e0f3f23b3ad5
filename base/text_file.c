#include "base/text_file.h"

#include <errno.h>
#include <string.h>

enum { INPUT_BYTES = 16 << 10 };

bool text_file_next(struct text_file *f, struct text *out)
{
    if (f->finished || f->error != 0)
        return false;
    char input[INPUT_BYTES];
    size_t before = out->n, n = fread(input, 1, sizeof input, f->bytes);
    f->finished = n < sizeof input;
    f->decoder.charset = "UTF-8";
    if (ferror(f->bytes))
        f->error = errno;
    else if (!unicode_decode(&f->decoder, (struct span){input, n}, f->finished, out))
        f->error = EILSEQ;
    explicit_bzero(input, n); // the file may be a key
    const char *nul = out->n > before ? memchr(out->p + before, '\0', out->n - before) : nullptr;
    if (nul != nullptr) {
        out->n = (size_t)(nul - out->p);
        f->error = EINVAL;
    }
    return out->n > before;
}

void text_file_free(struct text_file *f)
{
    unicode_decoder_free(&f->decoder);
}

struct span text_file_read(struct text_file *f, size_t max_bytes, struct arena *arena)
{
    struct text all CLEANUP(text_free) = TEXT_EMPTY;
    while (text_file_next(f, &all))
        if (all.n > max_bytes)
            f->error = EFBIG;
    text_file_free(f);
    f->line = 1;
    for (size_t i = 0; f->error == EILSEQ && i < all.n; i++)
        f->line += all.p[i] == '\n' || (all.p[i] == '\r' && all.p[i + 1] != '\n');
    struct span text = f->error == 0 ? arena_dup(arena, text_span(&all)) : SPAN_NULL;
    if (all.p != nullptr)
        explicit_bzero(all.p, all.n);
    return text;
}

const char *text_file_problem(int error)
{
    if (error == EILSEQ)
        return "the file has bytes that are not UTF-8, as Windows-1252 text does; save it as UTF-8";
    if (error == EINVAL)
        return "the file has NUL bytes, as UTF-16 without a byte-order mark does; save it as UTF-8";
    return strerror(error);
}
