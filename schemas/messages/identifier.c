/* The two kinds of identifier: names, which holdfast embeds in operation IDs and metrics, and
 * external IDs, which come from the user's own data. */
#include "base/text.h"
#include "schemas/messages/message_int.h"

static bool is_name_character(uint32_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
           c == '.' || c == ':' || c == '-';
}

/* Excludes what can break a line, control a terminal or reorder the text around it. */
static bool is_printable(uint32_t c)
{
    return c >= 0x20 && !(c >= 0x7f && c <= 0x9f) && !(c >= 0x2028 && c <= 0x202e) &&
           !(c >= 0x2066 && c <= 0x2069) && c != 0xfeff;
}

struct id_scan {
    size_t length;    /* characters accepted */
    bool complete;    /* that is all of them */
    uint32_t refused; /* otherwise the next one, or UINT32_MAX for invalid UTF-8 */
};

static struct id_scan scan(struct span text, bool external)
{
    const unsigned char *p = (const unsigned char *)text.p;
    size_t length = 0;
    for (size_t at = 0; at < text.n; length++) {
        size_t n = utf8_length(p + at, text.n - at);
        if (n == 0)
            return (struct id_scan){length, false, UINT32_MAX};
        uint32_t c = n == 1 ? p[at] : p[at] & (0x7fU >> n);
        for (size_t i = 1; i < n; i++)
            c = c << 6 | (p[at + i] & 0x3fU);
        if (!(external ? is_printable(c) : is_name_character(c)))
            return (struct id_scan){length, false, c};
        at += n;
    }
    return (struct id_scan){length, true, 0};
}

static bool fits(struct id_scan s, size_t max)
{
    return s.complete && s.length >= 1 && s.length <= max;
}

bool identifier_valid(struct span text, size_t max)
{
    return fits(scan(text, false), max);
}

bool external_id_valid(struct span text, size_t max)
{
    return fits(scan(text, true), max);
}

const char *identifier_problem(struct span text, size_t max, bool external, struct arena *arena)
{
    struct id_scan s = scan(text, external);
    if (fits(s, max))
        return NULL;
    if (s.complete)
        return arena_printf(arena, "must be 1 to %zu characters long, not %zu", max, s.length);
    if (s.refused == UINT32_MAX)
        return "is not UTF-8 text";
    const char *character = s.refused >= ' ' && s.refused <= '~'
                                ? arena_printf(arena, "'%c'", (char)s.refused)
                                : arena_printf(arena, "U+%04X", (unsigned)s.refused);
    return arena_printf(arena, "contains %s at position %zu; use only %s", character, s.length + 1,
                        external ? "printable characters" : "A-Z a-z 0-9 _ . : -");
}

struct span scalar_text(const struct json_value *v, struct arena *arena)
{
    return json_is(v, JSON_NUMBER) || json_is(v, JSON_BOOL) ? json_write(v, arena) : json_text(v);
}

struct span identifier_text(const struct json_value *v, struct arena *arena)
{
    if (!json_is(v, JSON_NUMBER))
        return json_text(v);
    struct span text = json_write(v, arena);
    /* A float may already have lost digits in the producer. */
    return strpbrk(text.p, ".eE") == NULL ? text : SPAN_NULL;
}
