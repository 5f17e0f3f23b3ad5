// holdfast decrypt: a filter for logs and archives.
#include <stdio.h>
#include <stdlib.h>

#include "cli/commands.h"
#include "cli/session.h"
#include "schemas/protect/seal_scan.h"
#include "schemas/protect/seal_text.h"

int command_decrypt(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, 0, &a))
        return EXIT_CANNOT_RUN;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a.cfg);
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    char *line = NULL;
    size_t capacity = 0;
    size_t left = 0;
    bool written = true;
    for (ssize_t n = 0; written && (n = getline(&line, &capacity, stdin)) > 0; arena_reset(arena)) {
        struct span text = seal_open_values(seal, (struct span){line, (size_t)n}, arena, &left);
        struct opened_texts opened = seal_open_texts(seal, text, SEAL_TEXT_JSON, arena);
        left += opened.left;
        written =
            fwrite(opened.text.p, 1, opened.text.n, stdout) == opened.text.n && fflush(stdout) == 0;
    }
    free(line);
    if (!written || ferror(stdin)) {
        say_error(NULL, "cannot copy standard input to standard output");
        return EXIT_CANNOT_RUN;
    }
    if (left > 0)
        say_error("declare the key that they name, and pass JSON with one record per line",
                  "%zu texts cannot be decrypted", left);
    return left > 0 ? EXIT_HOLDS_NOT : EXIT_HOLDS;
}
