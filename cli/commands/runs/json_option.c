#include "cli/commands/runs/json_option.h"

#include "schemas/messages/upload.h"

bool json_option(const struct invocation *inv, const char *name, struct arena *arena,
                 const struct json_value **ret)
{
    struct span text = span_of(invocation_value(inv, name));
    struct text piped CLEANUP(text_free) = TEXT_EMPTY;
    if (span_eq_text(text, "-")) {
        char block[65536];
        size_t n;
        while (piped.n <= UPLOAD_MAX_BYTES && (n = fread(block, 1, sizeof block, stdin)) > 0)
            text_add(&piped, block, n);
        text = text_span(&piped);
    }
    struct json_error problem;
    *ret = NULL;
    if (text.n > UPLOAD_MAX_BYTES)
        say_usage(inv, "--%s exceeds %d bytes; store it elsewhere and pass a reference", name,
                  VALUE_MAX_BYTES);
    else if (span_is_null(text) || json_parse(text, NULL, arena, ret, &problem))
        return true;
    else
        say_usage(inv, "--%s is not valid JSON: %.*s", name, SPAN_ARG(problem.detail));
    return false;
}
