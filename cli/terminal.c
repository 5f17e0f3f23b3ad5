#include "cli/terminal.h"

#include <unistd.h>

#include "base/text.h"

enum { UTF8_MAX = 4 };

struct filter {
    FILE *out;
    unsigned char pending[UTF8_MAX]; // a character can be split between two writes
    size_t n;
};

static struct filter output, errors;
static bool shows_invisible;

// Unicode's format and default-ignorable characters, and blanks other than the space.
static bool is_invisible(int code)
{
    static const int ranges[][2] = {
        {0x00A0, 0x00A0},   {0x00AD, 0x00AD},   {0x034F, 0x034F},   {0x0600, 0x0605},
        {0x06DD, 0x06DD},   {0x070F, 0x070F},   {0x0890, 0x0891},   {0x08E2, 0x08E2},
        {0x115F, 0x1160},   {0x1680, 0x1680},   {0x17B4, 0x17B5},   {0x180B, 0x180F},
        {0x2000, 0x200F},   {0x202F, 0x202F},   {0x205F, 0x206F},   {0x2800, 0x2800},
        {0x3000, 0x3000},   {0x3164, 0x3164},   {0xFE00, 0xFE0F},   {0xFEFF, 0xFEFF},
        {0xFFA0, 0xFFA0},   {0xFFF0, 0xFFFC},   {0x110BD, 0x110BD}, {0x110CD, 0x110CD},
        {0x13430, 0x1343F}, {0x1BCA0, 0x1BCA3}, {0x1D173, 0x1D17A}, {0xE0000, 0xE0FFF}};
    for (size_t i = 0; i < COUNT_OF(ranges) && code >= ranges[i][0]; i++)
        if (code <= ranges[i][1])
            return true;
    return false;
}

void terminal_show_invisible(void)
{
    shows_invisible = true;
}

int terminal_hazard(const unsigned char *c, size_t length)
{
    int code = length == 1 ? c[0] : c[0] & (0xFF >> (length + 1));
    for (size_t i = 1; i < length; i++)
        code = code << 6 | (c[i] & 0x3F);
    bool control = (code < ' ' && code != '\n' && code != '\t') || (code >= 0x7F && code < 0xA0);
    bool direction = code == 0x061C || code == 0x200E || code == 0x200F ||
                     (code >= 0x2028 && code <= 0x202E) || (code >= 0x2066 && code <= 0x2069);
    return control || direction || (shows_invisible && is_invisible(code)) ? code : -1;
}

static size_t announced_length(unsigned char first)
{
    return first < 0xC0 ? 1 : first < 0xE0 ? 2 : first < 0xF0 ? 3 : UTF8_MAX;
}

static void write_pending(struct filter *f)
{
    int code = utf8_length(f->pending, f->n) == f->n ? terminal_hazard(f->pending, f->n) : 0xFFFD;
    if (code > 0xFFFF) // a surrogate pair, as in JSON
        (void)fprintf(f->out, "\\u%04x\\u%04x", 0xD7C0 + ((unsigned)code >> 10),
                      0xDC00 + ((unsigned)code & 0x3FF));
    else if (code >= 0)
        (void)fprintf(f->out, "\\u%04x", (unsigned)code);
    for (size_t i = 0; code < 0 && i < f->n; i++)
        (void)fputc(f->pending[i], f->out);
    f->n = 0;
}

static ssize_t write_filtered(void *cookie, const char *bytes, size_t n)
{
    struct filter *f = cookie;
    for (size_t i = 0; i < n; i++) {
        if (f->n > 0 && (bytes[i] & 0xC0) != 0x80)
            write_pending(f);
        f->pending[f->n++] = (unsigned char)bytes[i];
        if (f->n == announced_length(f->pending[0]))
            write_pending(f);
    }
    return fflush(f->out) == 0 && !ferror(f->out) ? (ssize_t)n : 0;
}

static FILE *guard(struct filter *f, FILE *out, int buffering)
{
    f->out = out;
    FILE *stream = fopencookie(f, "w", (cookie_io_functions_t){.write = write_filtered});
    CHECK(stream != NULL && setvbuf(out, NULL, _IOFBF, BUFSIZ) == 0 &&
          setvbuf(stream, NULL, buffering, BUFSIZ) == 0);
    return stream;
}

void terminal_guard(void)
{
    if (output.out != NULL) // a second filter would write to itself
        return;
    stdout = guard(&output, stdout, isatty(STDOUT_FILENO) ? _IOLBF : _IOFBF);
    stderr = guard(&errors, stderr, _IONBF);
}

FILE *terminal_data_output(void)
{
    return output.out != NULL && !isatty(STDOUT_FILENO) ? output.out : stdout;
}
