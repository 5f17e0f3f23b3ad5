#include "base/redact.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { MAX_BACKSLASHES = 3 }; /* of JSON inside a JSON string */

static bool has_hex(struct span text, size_t at, const char *prefix, char c)
{
    char code[8];
    size_t n = (size_t)snprintf(code, sizeof code, "%s%02x", prefix, (unsigned char)c);
    return text.n - at >= n && strncasecmp(text.p + at, code, n) == 0;
}

/* The offset after one spelling of `c`, or 0. */
static size_t skip_byte(struct span text, size_t at, char c)
{
    size_t start = at;
    if (at < text.n && text.p[at] == '%' && has_hex(text, at, "%", c))
        return at + strlen("%00");
    while (c != '\\' && at < text.n && at - start < MAX_BACKSLASHES && text.p[at] == '\\')
        at++;
    if (at > start && at < text.n && text.p[at] == 'u' && has_hex(text, at, "u00", c))
        return at + strlen("u0000");
    return at < text.n && text.p[at] == c && (at == start || c == '/' || c == '"') ? at + 1 : 0;
}

static size_t skip_secret(struct span text, size_t at, const char *secret)
{
    for (; *secret != '\0'; secret++) {
        at = skip_byte(text, at, *secret);
        if (at == 0)
            return 0;
    }
    return at;
}

struct span redact(struct span text, const char *secret, struct arena *arena)
{
    static const char mask[REDACT_MIN_BYTES + 1] = REDACT_MASK;
    if (secret == NULL || strlen(secret) < REDACT_MIN_BYTES)
        return text;
    char *copy = NULL;
    size_t n = 0;
    for (size_t at = 0; at < text.n;) {
        char c = text.p[at];
        size_t end = c == secret[0] || c == '%' || c == '\\' ? skip_secret(text, at, secret) : 0;
        if (end == 0) {
            if (copy != NULL)
                copy[n] = c;
            n++, at++;
            continue;
        }
        if (copy == NULL)
            copy = memcpy(arena_alloc(arena, text.n + 1), text.p, n);
        memcpy(copy + n, mask, REDACT_MIN_BYTES);
        n += REDACT_MIN_BYTES;
        at = end;
    }
    if (copy == NULL)
        return text;
    copy[n] = '\0';
    return (struct span){copy, n};
}
