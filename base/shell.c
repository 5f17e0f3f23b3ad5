#include "base/shell.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text.h"

const char *shell_word(struct span text, struct arena *arena)
{
    static const char safe[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.:-/@+";
    const char *copy = arena_dup_text(arena, text);
    if (text.n > 0 && strspn(copy, safe) == text.n)
        return copy;
    struct text word CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < text.n; i++)
        text_add_span(&word, text.p[i] == '\'' ? SPAN_LIT("'\\''") : (struct span){text.p + i, 1});
    return arena_printf(arena, "'%s'", text_span(&word).p);
}

const char *shell_command(const char *command, struct arena *arena)
{
    struct stat file;
    bool is_program = strchr(command, '/') != NULL && access(command, X_OK) == 0 &&
                      stat(command, &file) == 0 && S_ISREG(file.st_mode);
    return is_program ? shell_word(span_of(command), arena) : command;
}
