// Finds encrypted values by scanning, because an archive nests deeper than the JSON parser allows.
#include "schemas/protect/seal_scan.h"

#include "base/text.h"

// The position of the next brace outside a string, or the end. `at` is outside a string.
static size_t next_brace(struct span line, size_t at)
{
    for (bool in_string = false; at < line.n; at++) {
        if (!in_string && (line.p[at] == '{' || line.p[at] == '}'))
            return at;
        in_string ^= line.p[at] == '"';
        at += in_string && line.p[at] == '\\';
    }
    return line.n;
}

static bool has_encrypted_value(struct span text)
{
    static const char compact[] = "\"$sealed\":\"v1.", spaced[] = "\"$sealed\": \"v1.";
    return memmem(text.p, text.n, compact, strlen(compact)) != NULL ||
           memmem(text.p, text.n, spaced, strlen(spaced)) != NULL;
}

static bool add_decrypted(const struct seal *seal, struct span object, struct text *out)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *value;
    struct json_error problem;
    struct span plain, why;
    if (!json_parse(object, NULL, arena, &value, &problem) || span_is_null(seal_key_of(value)) ||
        seal_open(seal, object, json_text(json_get(value, "place")), arena, &plain, &why) !=
            SEAL_OPENED)
        return false;
    size_t start = out->n;
    text_add_span(out, plain);
    for (char *c = out->p + start; c < out->p + out->n; c++)
        if (*c == '\n' || *c == '\r') // only white space in JSON
            *c = ' ';
    return true;
}

struct span seal_open_values(const struct seal *seal, struct span line, struct arena *arena,
                             size_t *left)
{
    if (!has_encrypted_value(line))
        return line;
    struct text out CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t at = 0, end; at < line.n; at = end) {
        end = next_brace(line, at + (line.p[at] == '{' || line.p[at] == '}'));
        bool is_flat_object = line.p[at] == '{' && end < line.n && line.p[end] == '}';
        end += is_flat_object;
        struct span part = {line.p + at, end - at};
        bool encrypted = has_encrypted_value(part);
        if (encrypted && is_flat_object && add_decrypted(seal, part, &out))
            continue;
        *left += encrypted;
        text_add_span(&out, part);
    }
    return arena_dup(arena, text_span(&out));
}
