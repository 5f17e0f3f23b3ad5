#include "base/unescape.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/param.h>
#include <unicode/ustring.h>

#include "base/unicode.h"

enum { LONGEST_ESCAPE = 16 }; // a surrogate pair has 12 bytes

static void add_character(struct text *out, UChar32 c)
{
    uint8_t *to = (uint8_t *)text_reserve(out, U8_MAX_LENGTH);
    size_t n = 0;
    U8_APPEND_UNSAFE(to, n, (uint32_t)c);
    to[n] = '\0';
    out->n += n;
}

static UChar byte_at(int32_t offset, void *text)
{
    return ((const unsigned char *)text)[offset];
}

// Each reader gets the text after the escape's first byte, and returns how much of it belongs to
// the escape. 0: it is no escape, and nothing was appended.
static size_t read_backslash(char *rest, struct text *out)
{
    int32_t n = 0;
    UChar32 c = u_unescapeAt(byte_at, &n, (int32_t)strlen(rest), rest);
    if (c < 0 || !unicode_is_ascii((struct span){rest, (size_t)n}))
        return 0;
    add_character(out, c);
    return (size_t)n;
}

static size_t read_reference(char *rest, struct text *out)
{
    static const struct {
        const char *name;
        UChar32 character;
    } names[] = {{"amp;", '&'},  {"lt;", '<'},    {"gt;", '>'},
                 {"quot;", '"'}, {"apos;", '\''}, {"nbsp;", 0xA0}};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (strncasecmp(rest, names[i].name, strlen(names[i].name)) != 0)
            continue;
        add_character(out, names[i].character);
        return strlen(names[i].name);
    }
    if (rest[0] != '#')
        return 0;
    bool is_hex = tolower((unsigned char)rest[1]) == 'x';
    char *end;
    long c = strtol(rest + (is_hex ? 2 : 1), &end, is_hex ? 16 : 10);
    if (*end != ';' || c <= 0 || c > 0x10FFFF)
        return 0;
    add_character(out, (UChar32)c);
    return (size_t)(end + 1 - rest);
}

static size_t read_percent(char *rest, struct text *out)
{
    if (!isxdigit((unsigned char)rest[0]) || !isxdigit((unsigned char)rest[1]))
        return 0;
    rest[2] = '\0';
    text_add_char(out, (char)strtol(rest, nullptr, 16));
    return 2;
}

bool unescape(struct span text, enum escape kind, struct text *out)
{
    static const struct {
        char first;
        size_t (*read)(char *rest, struct text *out);
    } kinds[] = {[ESCAPE_BACKSLASH] = {'\\', read_backslash},
                 [ESCAPE_XML] = {'&', read_reference},
                 [ESCAPE_URL] = {'%', read_percent}};
    bool found = false;
    size_t copied = 0;
    for (size_t i = 0; i < text.n; i++) {
        if (text.p[i] != kinds[kind].first)
            continue;
        text_add(out, text.p + copied, i - copied);
        char rest[LONGEST_ESCAPE + 1] = {};
        memcpy(rest, text.p + i + 1, MIN(text.n - i - 1, LONGEST_ESCAPE));
        size_t n = kinds[kind].read(rest, out);
        copied = n > 0 ? i + 1 + n : i;
        found |= n > 0;
        i += n;
    }
    if (found)
        text_add(out, text.p + copied, text.n - copied);
    return found;
}
