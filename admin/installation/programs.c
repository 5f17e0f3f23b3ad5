#include "admin/programs.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static bool is_shell_word(const char *word, struct arena *arena)
{
    static const char words[] =
        " . : alias case cd command echo eval exit export false for hash if "
        "kill printf pwd read set test trap true ulimit umask unset until "
        "wait while ";
    return strstr(words, arena_printf(arena, " %s ", word)) != NULL;
}

static bool is_on_path(const char *name, struct arena *arena)
{
    const char *path = getenv("PATH");
    if (path == NULL)
        return true; /* the shell has its own default */
    for (char *rest = arena_dup_text(arena, span_of(path)); rest != NULL;) {
        const char *folder = strsep(&rest, ":");
        if (access(arena_printf(arena, "%s/%s", *folder ? folder : ".", name), X_OK) == 0)
            return true;
    }
    return false;
}

const char *program_missing(const char *command, struct arena *arena)
{
    static const char plain[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.,:-/@+=";
    for (char *rest = arena_dup_text(arena, span_of(command)); rest != NULL;) {
        const char *word = strsep(&rest, " \t");
        if (word[strspn(word, plain)] != '\0' || strncmp(word, "PATH=", 5) == 0 || *word == '-')
            return NULL;
        if (*word == '\0' || strchr(word, '=') != NULL || strcmp(word, "exec") == 0)
            continue;
        bool exists = strchr(word, '/') != NULL
                          ? access(word, X_OK) == 0
                          : is_shell_word(word, arena) || is_on_path(word, arena);
        return exists ? NULL : word;
    }
    return NULL;
}
