#include "drill/commands.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text_file.h"

enum { MOST_S = 600, MAX_FILE_BYTES = 1 << 20 };

static const char seconds_mark[] = "{seconds}";

#define DRILL_COMMAND_NAME(name, letter, what) #name,
static const char *const names[] = {DRILL_COMMANDS(DRILL_COMMAND_NAME)};
#undef DRILL_COMMAND_NAME
#define DRILL_COMMAND_LETTER(name, letter, what) letter,
static const char letters[] = {DRILL_COMMANDS(DRILL_COMMAND_LETTER)};
#undef DRILL_COMMAND_LETTER

const char *command_name(enum drill_command command)
{
    return names[command];
}

char command_letter(enum drill_command command)
{
    return letters[command];
}

static const char *skip_blanks(const char *p)
{
    return p + strspn(p, " \t\r\n");
}

// "text" with the escapes of TOML's basic strings that a command line needs, or 'text' as it is.
// Returns what follows, NULL when it is neither.
static const char *read_string(const char *p, struct text *ret)
{
    char quote = *p++;
    if (quote != '"' && quote != '\'')
        return NULL;
    for (; *p != '\0' && *p != '\n' && *p != quote; p++) {
        if (quote == '"' && *p == '\\') {
            static const char from[] = "\"\\nt", to[] = "\"\\\n\t";
            const char *at = p[1] != '\0' ? strchr(from, p[1]) : NULL;
            if (at == NULL)
                return NULL;
            text_add_char(ret, to[at - from]);
            p++;
        } else {
            text_add_char(ret, *p);
        }
    }
    return *p == quote ? p + 1 : NULL;
}

static const char *read_limit(const char *p, struct commands *ret)
{
    char *end;
    p = skip_blanks(p);
    long n = *p == '=' ? strtol(p + 1, &end, 10) : 0;
    if (n < 1 || n > MOST_S || (*skip_blanks(end) != '\0' && *skip_blanks(end) != '#'))
        return "limit_s must be 1 to 600 seconds";
    if (ret->limit_s != 0)
        return "named twice";
    ret->limit_s = (int)n;
    return NULL;
}

static bool takes_seconds(size_t command)
{
    return command == COMMAND_step_database_clock || command == COMMAND_wrong_pod_clock;
}

// NULL, or what is wrong with the line. Never the line itself: it may hold a password.
static const char *read_line(const char *line, struct arena *arena, struct commands *ret)
{
    struct text value CLEANUP(text_free) = TEXT_EMPTY;
    const char *p = skip_blanks(line);
    size_t n = strspn(p, "abcdefghijklmnopqrstuvwxyz_"), at = 0;
    if (*p == '\0' || *p == '#')
        return NULL;
    if (n == strlen("limit_s") && strncmp(p, "limit_s", n) == 0)
        return read_limit(p + n, ret);
    while (at < DRILL_COMMAND_COUNT && !(strlen(names[at]) == n && strncmp(names[at], p, n) == 0))
        at++;
    if (n == 0 || at == DRILL_COMMAND_COUNT)
        return "no such command; deploy/drill-commands.toml lists them";
    if (ret->lines[at] != NULL)
        return "named twice";
    p = skip_blanks(p + n);
    p = *p == '=' ? read_string(skip_blanks(p + 1), &value) : NULL;
    if (p == NULL)
        return "expected name = \"command line\"";
    p = skip_blanks(p);
    if (*p != '\0' && *p != '#')
        return "unexpected text after the string";
    if (value.n == 0)
        return "the command line is empty";
    if (takes_seconds(at) && strstr(text_span(&value).p, seconds_mark) == NULL)
        return "this command line needs {seconds} in it";
    ret->lines[at] = arena_dup_text(arena, text_span(&value));
    return NULL;
}

bool commands_read(const char *path, struct arena *arena, struct commands *ret,
                   struct text *ret_error)
{
    struct text_file file = {.bytes = fopen(path, "re")};
    if (file.bytes == NULL) {
        text_addf(ret_error, "--commands %s: %s", path, strerror(errno));
        return false;
    }
    struct span text = text_file_read(&file, MAX_FILE_BYTES, arena);
    fclose(file.bytes);
    if (file.error != 0) {
        text_addf(ret_error, "--commands %s: %s", path, text_file_problem(file.error));
        return false;
    }
    const char *wrong = NULL;
    int number = 0;
    for (char *rest = arena_dup_text(arena, text); wrong == NULL && rest != NULL; number++)
        wrong = read_line(strsep(&rest, "\n"), arena, ret);
    if (wrong != NULL)
        text_addf(ret_error, "--commands %s line %d: %s", path, number, wrong);
    return wrong == NULL;
}

const char *command_with_seconds(struct arena *arena, const char *line, long seconds)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    for (const char *at; (at = strstr(line, seconds_mark)) != NULL;
         line = at + strlen(seconds_mark)) {
        text_add(&t, line, (size_t)(at - line));
        text_addf(&t, "%ld", seconds);
    }
    text_add_str(&t, line);
    return arena_dup_text(arena, text_span(&t));
}
