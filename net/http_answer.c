// Reads the headers of a response, and interprets Retry-After, the charset and URLs.
#include "net/http_exchange_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/redact.h"
#include "base/unicode.h"

#define DIGITS "0123456789"

enum { RETRY_AFTER_MAX_S = 24 * 3600, CHARSET_MAX = 40 };

// The next header of that name at or after *at, which is moved past it.
static struct span next_header(const struct http_exchange *x, const char *name, size_t *at)
{
    size_t name_n = strlen(name);
    while (*at < x->head_n) {
        const char *line = x->head + *at;
        const char *end = memchr(line, '\n', x->head_n - *at);
        size_t n = end == NULL ? x->head_n - *at : (size_t)(end - line);
        *at += n + 1;
        if (n <= name_n || line[name_n] != ':' || strncasecmp(line, name, name_n) != 0)
            continue;
        struct span value = {.p = line + name_n + 1, .n = n - name_n - 1};
        while (value.n > 0 && (value.p[0] == ' ' || value.p[0] == '\t'))
            value.p++, value.n--;
        while (value.n > 0 && strchr("\r \t", value.p[value.n - 1]) != NULL)
            value.n--;
        return value;
    }
    return SPAN_NULL;
}

struct span http_answer_header(const struct http_answer *answer, const char *name)
{
    size_t at = 0;
    return next_header(answer->exchange, name, &at);
}

struct span http_answer_redact(const struct http_answer *answer, struct span text,
                               struct arena *arena)
{
    return redact(text, answer->exchange->secret, arena);
}

// The null span if the charset is not supported, or the bytes are not valid in it.
static struct span to_utf8(struct span bytes, const char *charset, struct arena *arena)
{
    struct unicode_decoder decoder CLEANUP(unicode_decoder_free) = {.charset = charset};
    struct text text CLEANUP(text_free) = TEXT_EMPTY;
    return unicode_decode(&decoder, bytes, true, &text) ? arena_dup(arena, text_span(&text))
                                                        : SPAN_NULL;
}

struct span http_answer_header_text(const struct http_answer *answer, const char *name,
                                    struct arena *arena)
{
    struct text all CLEANUP(text_free) = TEXT_EMPTY;
    size_t at = 0, found = 0;
    for (struct span value = next_header(answer->exchange, name, &at); !span_is_null(value);
         value = next_header(answer->exchange, name, &at))
        text_addf(&all, "%s%.*s", found++ > 0 ? ", " : "", SPAN_ARG(value));
    // HTTP gives bytes above 127 no charset. This one keeps each of them, as fetch() does.
    return found == 0 ? SPAN_NULL : to_utf8(text_span(&all), "ISO-8859-1", arena);
}

struct span http_answer_decode(const struct http_answer *answer, struct arena *arena)
{
    static const char name_characters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz" DIGITS "-_.:";
    const char *type = arena_dup_text(arena, http_answer_header(answer, "content-type"));
    const char *charset = type == NULL ? NULL : strcasestr(type, "charset=");
    if (charset == NULL || answer->body.n == 0)
        return SPAN_NULL;
    charset += strlen("charset=");
    charset += *charset == '"';
    struct span name = {charset, strspn(charset, name_characters)};
    charset = arena_dup_text(arena, name);
    if (name.n == 0 || name.n > CHARSET_MAX || strcasecmp(charset, "utf-8") == 0)
        return SPAN_NULL;
    // Without a mark, browsers and .NET mean little-endian by this name, and ICU big-endian.
    return to_utf8(answer->body, strcasecmp(charset, "utf-16") == 0 ? "UTF-16LE" : charset, arena);
}

static bool copy_header(const struct http_answer *answer, const char *name, char *ret, size_t size)
{
    struct span value = http_answer_header(answer, name);
    return value.n > 0 && value.n < size && snprintf(ret, size, "%.*s", SPAN_ARG(value)) > 0;
}

// Digits, with an optional fraction that is rounded up. -1: another text.
static long long parse_seconds(const char *text)
{
    const char *rest = text + strspn(text, DIGITS);
    const char *fraction = *rest == '.' ? rest + 1 : rest;
    if (rest == text || fraction[strspn(fraction, DIGITS)] != '\0')
        return -1;
    long long seconds = strtoll(text, NULL, 10);
    return seconds < RETRY_AFTER_MAX_S && fraction[strspn(fraction, "0")] != '\0' ? seconds + 1
                                                                                  : seconds;
}

// A date is on the server's clock, so it counts from the response's own Date.
static long long seconds_until(const char *date, const struct http_answer *answer)
{
    char sent[64];
    if (!copy_header(answer, "date", sent, sizeof sent))
        return 0;
    long long until = curl_getdate(date, NULL), now = curl_getdate(sent, NULL);
    return until == -1 || now == -1 || until < now ? 0 : until - now;
}

int64_t http_retry_after_ms(const struct http_answer *answer)
{
    char text[64];
    if (!copy_header(answer, "retry-after", text, sizeof text))
        return 0;
    long long seconds = parse_seconds(text);
    if (seconds < 0)
        seconds = seconds_until(text, answer);
    return (seconds < RETRY_AFTER_MAX_S ? seconds : RETRY_AFTER_MAX_S) * 1000;
}

static const char *url_part(CURLU *url, CURLUPart part, struct arena *arena)
{
    char *text = NULL;
    unsigned flags = part == CURLUPART_PORT ? CURLU_DEFAULT_PORT : 0;
    if (curl_url_get(url, part, &text, flags) != CURLUE_OK)
        return "";
    const char *copy = arena_dup_text(arena, span_of(text));
    curl_free(text);
    return copy;
}

static const char *origin_of(CURLU *url, struct arena *arena)
{
    return arena_printf(arena, "%s://%s:%s", url_part(url, CURLUPART_SCHEME, arena),
                        url_part(url, CURLUPART_HOST, arena), url_part(url, CURLUPART_PORT, arena));
}

const char *http_url_on_origin(const char *base, const char *reference, struct arena *arena)
{
    CURLU *url = curl_url();
    CHECK(url != NULL);
    const char *resolved = NULL;
    if (curl_url_set(url, CURLUPART_URL, base, 0) == CURLUE_OK) {
        const char *origin = origin_of(url, arena);
        if (curl_url_set(url, CURLUPART_URL, reference, CURLU_DISALLOW_USER) == CURLUE_OK &&
            strcasecmp(origin, origin_of(url, arena)) == 0)
            resolved = url_part(url, CURLUPART_URL, arena);
    }
    curl_url_cleanup(url);
    return resolved;
}
