#include "cli/commands/runs/json_option.h"

#include <errno.h>

#include "base/text_file.h"
#include "schemas/messages/upload.h"

bool json_option(const struct invocation *inv, const char *name, struct arena *arena,
                 const struct json_value **ret)
{
    struct span text = span_of(invocation_value(inv, name));
    struct text_file piped = {.bytes = stdin};
    if (span_eq_text(text, "-"))
        text = text_file_read(&piped, UPLOAD_MAX_BYTES, arena);
    struct json_error problem;
    *ret = NULL;
    if (piped.error == EFBIG)
        say_usage(inv, "--%s exceeds %d bytes; store it elsewhere and pass a reference", name,
                  VALUE_MAX_BYTES);
    else if (piped.error != 0)
        say_usage(inv, "--%s: %s", name, text_file_problem(piped.error));
    else if (span_is_null(text) || json_parse(text, NULL, arena, ret, &problem))
        return true;
    else
        say_usage(inv, "--%s is not valid JSON: %.*s", name, SPAN_ARG(problem.detail));
    return false;
}
