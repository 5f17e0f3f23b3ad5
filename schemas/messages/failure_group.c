// Reduces a failure to one line, and assigns it to a group. This cannot be done in SQL, because
// failures may be encrypted.
#include "schemas/messages/failure_group.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "base/text.h"
#include "schemas/codec/canon.h"

enum { MESSAGE_BYTES = 300, GROUP_DIGITS = 12, SHORT_CODE = 3, LONG_CODE = 9 };

static struct span value_text(const struct json_value *object, const char *key)
{
    return json_text(json_get(object, key));
}

static struct span last_line(struct span text)
{
    while (text.n > 0 && isspace((unsigned char)text.p[text.n - 1]))
        text.n--;
    const char *newline = text.n > 0 ? memrchr(text.p, '\n', text.n) : NULL;
    return newline == NULL ? text
                           : (struct span){newline + 1, text.n - (size_t)(newline + 1 - text.p)};
}

static struct span first_line(struct span text)
{
    return text.n == 0 ? text : (struct span){text.p, strcspn(text.p, "\r\n")};
}

static void add_part(struct text *message, struct span part)
{
    if (part.n > 0 && memmem(text_span(message).p, message->n, part.p, part.n) == NULL)
        text_addf(message, "%s%.*s", message->n > 0 ? ": " : "", SPAN_ARG(part));
}

static struct span message_of(const struct json_value *failure, struct arena *arena)
{
    struct text message CLEANUP(text_free) = TEXT_EMPTY;
    const struct json_value *answer = json_get(failure, "answer");
    if (json_kind(answer) != JSON_NULL) // the detail of a plan's failure only refers to this field
        add_part(&message, json_write(answer, arena));
    else
        add_part(&message, first_line(value_text(failure, "detail")));
    if (message.n == 0)
        add_part(&message, first_line(value_text(failure, "message")));
    if (message.n == 0)
        add_part(&message, last_line(value_text(failure, "traceback")));
    add_part(&message, last_line(value_text(failure, "stderr")));
    if (message.n == 0 && span_is_null(value_text(failure, "reason")))
        add_part(&message, json_is(failure, JSON_STRING) ? first_line(json_text(failure))
                                                         : json_write(failure, arena));
    if (message.n > MESSAGE_BYTES) {
        message.n = MESSAGE_BYTES;
        while ((message.p[message.n] & 0xC0) == 0x80)
            message.n--;
        text_add_str(&message, "...");
    }
    return arena_dup(arena, text_span(&message));
}

static bool is_word_byte(char c)
{
    return isalnum((unsigned char)c) || (c != '\0' && strchr("-_.@", c) != NULL);
}

static bool ends_with(struct span word, const char *end)
{
    return word.n >= strlen(end) &&
           strncasecmp(word.p + word.n - strlen(end), end, strlen(end)) == 0;
}

// Whether `end` is the word or its last part, as in status_code and statusCode but not in barcode.
static bool has_last_part(struct span word, const char *end)
{
    if (!ends_with(word, end))
        return false;
    const char *part = word.p + word.n - strlen(end);
    return part == word.p || !isalpha((unsigned char)part[-1]) ||
           (isupper((unsigned char)part[0]) && islower((unsigned char)part[-1]));
}

// The longest code that can follow `label` and `gap`. What follows "KeyError:" or "Error:" is a
// message, which may begin with an ID.
static size_t longest_code(struct span label, struct span gap)
{
    static const char *const labels[] = {"http", "status", "code", "errno", "sqlstate", "signal"};
    size_t longest = !ends_with(label, "error") ? 0
                     : span_eq_text(gap, " ")   ? LONG_CODE
                                                : SHORT_CODE;
    for (size_t i = 0; i < COUNT_OF(labels); i++)
        if (ends_with(label, labels[i]))
            longest = has_last_part(label, labels[i]) ? LONG_CODE : SHORT_CODE;
    return longest;
}

// A number from 300 to 599 that is reported, as in "returned 503", or begins a clause, as in
// "payment failed: 503". In "order 503" it is an ID.
static bool is_http_status(struct span word, struct span previous, struct span gap)
{
    static const char *const verbs[] = {"returned", "returns",  "responded", "response", "replied",
                                        "answered", "received", "got",       "said",     "with"};
    if (word.n != 3 || word.p[0] < '3' || word.p[0] > '5' || strspn(word.p, "0123456789") != 3)
        return false;
    for (size_t i = 0; i < COUNT_OF(verbs); i++)
        if (has_last_part(previous, verbs[i]))
            return true;
    return span_is_null(previous) || span_eq_text(gap, ": ") || span_eq_text(gap, " (") ||
           span_eq_text(gap, " [");
}

// Replaces words that differ from run to run (numbers, IDs, addresses), but keeps codes.
static void add_pattern(struct text *pattern, struct span text, bool is_message)
{
    struct span previous = SPAN_NULL;
    for (size_t at = 0, gap_start = 0; at < text.n;) {
        struct span word = {text.p + at, 0}, gap = {text.p + gap_start, at - gap_start};
        bool varies = false;
        for (; at < text.n && is_word_byte(text.p[at]); at++, word.n++)
            varies |= isdigit((unsigned char)text.p[at]) || text.p[at] == '@';
        if (word.n == 0) {
            text_add_char(pattern, text.p[at++]);
            continue;
        }
        gap_start = at;
        struct span bare = {word.p, word.n - (word.p[word.n - 1] == '.')}; // without a full stop
        bool is_code = bare.n <= longest_code(previous, gap) ||
                       (is_message && is_http_status(bare, previous, gap));
        text_add_span(pattern, varies && !is_code ? SPAN_LIT("#") : word);
        if (!is_code || memchr(bare.p, '.', bare.n) == NULL) // skips the version in HTTP/1.1 503
            previous = word;
    }
    text_add_char(pattern, '\n');
}

const struct json_value *failure_summary_of(const struct json_value *failure, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *error = json_new_object(b);
    json_put_text(b, error, "reason", value_text(failure, "reason"));
    json_put_text(b, error, "step", value_text(failure, "step"));
    json_put_text(b, error, "message", message_of(failure, arena));
    return json_seal(b, error);
}

struct span failure_group(struct span handler, const struct json_value *error, struct arena *arena)
{
    struct text pattern CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&pattern, "%.*s\n%.*s\n", SPAN_ARG(handler), SPAN_ARG(value_text(error, "reason")));
    add_pattern(&pattern, value_text(error, "step"), false);
    add_pattern(&pattern, value_text(error, "message"), true);
    struct digest digest = digest_bytes(text_span(&pattern));
    return arena_dup(arena, (struct span){digest.text + strlen("sha256:"), GROUP_DIGITS});
}
