#include "base/text_file.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unicode/ucnv.h>

#include "base/memory.h"

enum { INPUT_BYTES = 16 << 10, PIECE_BYTES = 32 << 10, PIVOT_UNITS = 1024 };

struct text_decoder {
    UConverter *from, *to;
    char input[INPUT_BYTES];
    const char *next, *end; // the part of `input` that is not converted yet
    UChar pivot[PIVOT_UNITS], *pivot_next, *pivot_end;
    bool at_end, finished;
    int error; // reported after the text that precedes it
};

static void refill(struct text_decoder *d, FILE *bytes)
{
    size_t n = fread(d->input, 1, sizeof d->input, bytes);
    d->next = d->input;
    d->end = d->input + n;
    d->at_end = n < sizeof d->input;
    if (ferror(bytes))
        d->error = errno;
}

static void on_invalid_bytes(const void *opaque, UConverterToUnicodeArgs *args, const char *bytes,
                             int32_t n, UConverterCallbackReason reason, UErrorCode *status)
{
    struct text_file *f;
    memcpy((void *)&f, (const void *)&opaque, sizeof opaque); // ICU adds the const
    if (reason > UCNV_IRREGULAR || !f->replace)
        return;
    f->replaced = true;
    UCNV_TO_U_CALLBACK_SUBSTITUTE(nullptr, args, bytes, n, reason, status);
}

static struct text_decoder *open_decoder(struct text_file *f)
{
    struct text_decoder *d = memory_new(1, sizeof *d);
    d->pivot_next = d->pivot_end = d->pivot;
    refill(d, f->bytes);
    UErrorCode status = U_ZERO_ERROR;
    int32_t mark_bytes = 0;
    const char *encoding =
        ucnv_detectUnicodeSignature(d->next, (int32_t)(d->end - d->next), &mark_bytes, &status);
    // The mark of UTF-7 is "+/v8", with which a key in base64 can begin.
    if (encoding == nullptr || strcmp(encoding, "UTF-7") == 0)
        encoding = "UTF-8";
    else
        d->next += mark_bytes;
    d->from = ucnv_open(encoding, &status);
    d->to = ucnv_open("UTF-8", &status);
    ucnv_setToUCallBack(d->from, on_invalid_bytes, f, nullptr, nullptr, &status);
    if (U_FAILURE(status))
        d->error = EILSEQ;
    return d;
}

// Converts the input up to `input_end`, and advances `*out`.
static UErrorCode convert(struct text_decoder *d, const char *input_end, bool flush, char **out,
                          const char *out_end)
{
    UErrorCode status = U_ZERO_ERROR;
    ucnv_convertEx(d->to, d->from, out, out_end, &d->next, input_end, d->pivot, &d->pivot_next,
                   &d->pivot_end, d->pivot + PIVOT_UNITS, false, (UBool)flush, &status);
    return status;
}

// Returns the number of bytes written, of at most PIECE_BYTES.
static size_t next_piece(struct text_decoder *d, char *piece)
{
    char *end = piece;
    UErrorCode status = convert(d, d->end, d->at_end, &end, piece + PIECE_BYTES);
    d->finished = d->at_end && U_SUCCESS(status);
    if (U_FAILURE(status) && status != U_BUFFER_OVERFLOW_ERROR) {
        d->error = EILSEQ;
        // The pivot still has the last valid characters, by which the caller finds the line.
        (void)convert(d, d->next, false, &end, piece + PIECE_BYTES);
    }
    size_t n = strnlen(piece, (size_t)(end - piece));
    if (piece + n < end)
        d->error = EINVAL;
    return n;
}

bool text_file_next(struct text_file *f, struct text *out)
{
    if (f->decoder == nullptr)
        f->decoder = open_decoder(f);
    struct text_decoder *d = f->decoder;
    while (d->error == 0 && !d->finished) {
        if (d->next == d->end && !d->at_end) {
            refill(d, f->bytes);
            continue;
        }
        size_t n = next_piece(d, text_reserve(out, PIECE_BYTES));
        out->n += n;
        out->p[out->n] = '\0';
        if (n > 0)
            return true;
    }
    f->error = d->error;
    return false;
}

void text_file_free(struct text_file *f)
{
    if (f->decoder == nullptr)
        return;
    ucnv_close(f->decoder->from);
    ucnv_close(f->decoder->to);
    explicit_bzero(f->decoder, sizeof *f->decoder); // the file may be a key
    free(f->decoder);
    f->decoder = nullptr;
}

struct span text_file_read(struct text_file *f, size_t max_bytes, struct arena *arena)
{
    struct text all CLEANUP(text_free) = TEXT_EMPTY;
    while (f->error == 0 && text_file_next(f, &all))
        if (all.n > max_bytes)
            f->error = EFBIG;
    text_file_free(f);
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
