#include "schemas/protect/seal_text.h"

#include <ctype.h>
#include <string.h>

#include "base/text.h"

#define PREFIX "$sealed:"
#define PLACE "text"
enum { PREFIX_BYTES = sizeof(PREFIX) - 1 };
enum { REASON_CHARACTERS = 1000 }; /* as in too_long() of the schema */

struct span seal_text(const struct seal *seal, struct span text, struct arena *arena)
{
    if (!seal_is_on(seal) || span_is_null(text))
        return text;
    struct text json CLEANUP(text_free) = TEXT_EMPTY;
    text_add_char(&json, '"');
    text_add_json(&json, text);
    text_add_char(&json, '"');
    const struct json_value *sealed = NULL;
    struct json_error error;
    CHECK(json_parse(seal_value(seal, text_span(&json), SPAN_LIT(PLACE), arena), NULL, arena,
                     &sealed, &error));
    struct span form = json_text(json_get(sealed, "$sealed"));
    return span_of(arena_printf(arena, PREFIX "%.*s$", SPAN_ARG(form)));
}

struct span seal_reason(const struct seal *seal, struct span reason, struct arena *arena)
{
    size_t characters = 0;
    bool blank = true;
    for (size_t i = 0; i < reason.n; i++) {
        characters += ((unsigned char)reason.p[i] & 0xc0U) != 0x80U;
        blank = blank && reason.p[i] == ' ';
    }
    return blank || characters > REASON_CHARACTERS ? reason : seal_text(seal, reason, arena);
}

static struct json_node *with_sealed_texts(const struct seal *seal, const struct json_value *value,
                                           struct json_builder *b, struct arena *arena)
{
    if (json_is(value, JSON_STRING))
        return json_new_text(b, seal_text(seal, json_text(value), arena));
    if (!json_is(value, JSON_OBJECT))
        return json_new_copy(b, value);
    struct json_node *object = json_new_object(b);
    for (struct json_iter it = json_iter(value); json_next(&it);)
        json_set(b, object, it.key, with_sealed_texts(seal, it.value, b, arena));
    return object;
}

struct span seal_texts_in(const struct seal *seal, struct span json, struct arena *arena)
{
    const struct json_value *value = NULL;
    struct json_error error;
    if (!seal_is_on(seal))
        return json;
    if (!json_parse(json, NULL, arena, &value, &error))
        return SPAN_LIT("null");
    struct json_builder *b = json_builder_new(arena);
    return json_build(b, with_sealed_texts(seal, value, b, arena));
}

/* The "v1.KEY.MARK.DATA" at `from`, or null if that is not followed by the closing mark. */
static struct span form_at(const char *from, const char *end)
{
    const char *p = from;
    while (p < end && (isalnum((unsigned char)*p) || (*p != '\0' && strchr("+/=._-", *p) != NULL)))
        p++;
    struct span form = {from, (size_t)(p - from)};
    return p < end && *p == '$' && span_starts_with(form, SPAN_LIT("v1.")) ? form : SPAN_NULL;
}

/* Whether JSON text ends with the opening quote of that field's value. */
static bool starts_field(struct span json, const char *quoted_name)
{
    size_t n = strlen(quoted_name);
    if (json.n < n + 3 || json.p[json.n - 1] != '"')
        return false;
    size_t end = json.n - (json.p[json.n - 2] == ' ' ? 3 : 2);
    return memcmp(json.p + end - n, quoted_name, n) == 0;
}

/* `json` is a JSON string. False if plain text cannot hold it. */
static bool add_opened(struct text *out, struct span json, enum seal_text_mode mode,
                       struct arena *arena)
{
    const struct json_value *value = NULL;
    struct json_error error;
    if (mode != SEAL_TEXT_PLAIN)
        text_add_span(out, (struct span){json.p + 1, json.n - 2});
    else if (json_parse(json, NULL, arena, &value, &error))
        text_add_span(out, json_text(value));
    else
        return false;
    return true;
}

static void open_form(const struct seal *seal, struct span form, enum seal_text_mode mode,
                      struct arena *arena, struct text *out, struct opened_texts *result)
{
    const char *value =
        arena_printf(arena, "{\"$sealed\":\"%.*s\",\"place\":\"" PLACE "\"}", SPAN_ARG(form));
    struct span json = SPAN_NULL;
    struct span why = SPAN_NULL;
    enum seal_result opened = seal_open(seal, span_of(value), SPAN_LIT(PLACE), arena, &json, &why);
    if (opened == SEAL_OPENED && json.n >= 2 && json.p[0] == '"' &&
        add_opened(out, json, mode, arena))
        return;
    result->left++;
    if (opened == SEAL_NO_KEY &&
        (starts_field(text_span(out), "\"detail\"") || starts_field(text_span(out), "\"why\"") ||
         starts_field(text_span(out), "\"reply_headers\"")))
        result->missing_key = why;
    if (opened == SEAL_NO_KEY && mode == SEAL_TEXT_SHOW)
        text_addf(out, "sealed with %.*s", SPAN_ARG(seal_missing_key(seal, span_of(value), arena)));
    else
        text_addf(out, PREFIX "%.*s$", SPAN_ARG(form));
}

struct opened_texts seal_open_texts(const struct seal *seal, struct span text,
                                    enum seal_text_mode mode, struct arena *arena)
{
    struct opened_texts result = {.text = text};
    const char *found = text.n == 0 ? NULL : memmem(text.p, text.n, PREFIX, PREFIX_BYTES);
    if (found == NULL)
        return result;
    struct text out CLEANUP(text_free) = TEXT_EMPTY;
    const char *rest = text.p;
    const char *end = text.p + text.n;
    for (; found != NULL; found = memmem(rest, (size_t)(end - rest), PREFIX, PREFIX_BYTES)) {
        text_add_span(&out, (struct span){rest, (size_t)(found - rest)});
        rest = found + PREFIX_BYTES;
        struct span form = form_at(rest, end);
        if (span_is_null(form)) {
            text_add_str(&out, PREFIX);
        } else {
            open_form(seal, form, mode, arena, &out, &result);
            rest += form.n + 1;
        }
    }
    text_add_span(&out, (struct span){rest, (size_t)(end - rest)});
    result.text = out.n == 0 ? SPAN_LIT("") : arena_dup(arena, text_span(&out));
    return result;
}
