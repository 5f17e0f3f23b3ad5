#include "outbox/adapters/worker_reply_int.h"

#include <string.h>
#include <strings.h>

#include "base/text.h"

enum { ESCAPE_LENGTH = 6 };
static constexpr int32_t DELAY_MAX_MS = 86400000;
static const char mark[] = "\xef\xb7\x90"; /* U+FDD0, a noncharacter */

static bool has_at(struct span s, size_t at, const char *prefix)
{
    size_t n = strlen(prefix);
    return at + n <= s.n && strncasecmp(s.p + at, prefix, n) == 0;
}

static bool is_surrogate(struct span s, size_t at, const char *digits)
{
    return at + ESCAPE_LENGTH <= s.n && has_at(s, at, "\\ud") &&
           strchr(digits, s.p[at + 3]) != NULL;
}

/* Returns the offset of the quote that ends the string whose content starts at `at`. */
static size_t scan_string(struct span s, size_t at, bool *unstorable)
{
    static const char high[] = "89abAB", low[] = "cdefCDEF";
    *unstorable = has_at(s, at, mark) || has_at(s, at, "\\ufdd0");
    for (; at < s.n && s.p[at] != '"'; at++) {
        if (s.p[at] != '\\')
            continue;
        if (is_surrogate(s, at, high) && is_surrogate(s, at + ESCAPE_LENGTH, low))
            at += ESCAPE_LENGTH;
        else if (is_surrogate(s, at, high) || is_surrogate(s, at, low) || has_at(s, at, "\\u0000"))
            *unstorable = true;
        at++;
    }
    return at < s.n ? at : s.n;
}

struct span worker_reply_storable(struct span json, struct arena *arena)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    size_t copied = 0;
    for (size_t at = 0; at < json.n; at++) {
        if (json.p[at] != '"')
            continue;
        bool unstorable;
        size_t start = at + 1;
        at = scan_string(json, start, &unstorable);
        for (; unstorable && copied < at; copied++) {
            char c = json.p[copied];
            if (copied == start)
                text_add_str(&t, mark);
            if (copied >= start && (c == '\\' || c == '"'))
                text_add_char(&t, '\\');
            text_add_char(&t, c);
        }
    }
    if (copied == 0)
        return json;
    for (; copied < json.n; copied++)
        text_add_char(&t, json.p[copied]);
    return arena_dup(arena, text_span(&t));
}

int64_t worker_reply_delay_ms(const struct json_value *reply)
{
    double ms = json_number(json_get(reply, "retry_after_ms"));
    if (ms >= DELAY_MAX_MS)
        return DELAY_MAX_MS;
    return ms > 0 ? (int64_t)ms : 0;
}
