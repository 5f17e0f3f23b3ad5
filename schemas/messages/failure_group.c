// Reduces a failure to one line, and assigns it to a group. This cannot be done in SQL, because
// failures may be encrypted.
#include "schemas/messages/failure_group.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "base/text.h"
#include "schemas/codec/canon.h"

enum { MESSAGE_BYTES = 300, GROUP_DIGITS = 12 };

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

// Also as the end of a word, as in status_code and statusCode.
static bool introduces_code(struct span word)
{
    static const char *const words[] = {"http", "status", "code", "errno", "error", "signal"};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (word.n >= strlen(words[i]) &&
            strncasecmp(word.p + word.n - strlen(words[i]), words[i], strlen(words[i])) == 0)
            return true;
    return false;
}

// Replaces words that differ from run to run (numbers, IDs, addresses), but keeps "HTTP 503".
static void add_pattern(struct text *pattern, struct span text)
{
    struct span previous = SPAN_NULL;
    for (size_t at = 0; at < text.n;) {
        struct span word = {text.p + at, 0};
        bool varies = false;
        for (; at < text.n && is_word_byte(text.p[at]); at++, word.n++)
            varies |= isdigit((unsigned char)text.p[at]) || text.p[at] == '@';
        if (word.n == 0) {
            text_add_char(pattern, text.p[at++]);
            continue;
        }
        size_t length = word.n - (word.p[word.n - 1] == '.'); // without a full stop
        bool is_code = length <= 3 && introduces_code(previous);
        text_add_span(pattern, varies && !is_code ? SPAN_LIT("#") : word);
        if (!is_code || memchr(word.p, '.', length) == NULL) // skips the version in HTTP/1.1 503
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
    add_pattern(&pattern, value_text(error, "step"));
    add_pattern(&pattern, value_text(error, "message"));
    struct digest digest = digest_bytes(text_span(&pattern));
    return arena_dup(arena, (struct span){digest.text + strlen("sha256:"), GROUP_DIGITS});
}
