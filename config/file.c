// The configuration file's syntax. A line that 0.1.0 could use keeps its meaning; where that
// meaning is probably not what the author intended, the reader adds a warning.
#include <ctype.h>
#include <errno.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/memory.h"
#include "config/config_int.h"

enum {
    MAX_FILE_BYTES = 8 * 1024 * 1024,
    MAX_SECTION_BYTES = 64,
    MAX_NAME_BYTES = 200,
    MAX_SETTINGS = 100000,
    MAX_ERRORS = 50,
};

#define BYTE_ORDER_MARK "\uFEFF"
#define BLANKS " \t\r\f\v"
#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-"

struct reader {
    struct loading *l;
    const char *path;
    int line;
    int errors;
    const char *section;
    void *seen; // a tsearch() tree of the settings so far

    // The current setting; indented lines may still continue it.
    const char *name; // NULL: none
    const char *origin;
    struct text value;
    const char *unquoted; // NULL unless the whole value is one quoted string
    bool has_comment;
    bool warned;
};

static const char *here(const struct reader *r)
{
    return arena_printf(r->l->arena, "%s:%d", r->path, r->line);
}

static void syntax_error(struct reader *r, const char *message)
{
    config_error(r->l, here(r), "%s", message);
    r->errors++;
}

// Never quotes the value: it may be a secret.
static void warn(struct reader *r, const char *origin, const char *message)
{
    text_addf(&r->l->cfg->origins->warnings, "%s: %s.%s: %s\n", origin, r->section, r->name,
              message);
}

static char *trim(char *s)
{
    size_t n = strlen(s);
    while (n > 0 && isspace((unsigned char)s[n - 1]))
        s[--n] = '\0';
    return s + strspn(s, BLANKS);
}

// The offset of the first `mark` that follows white space, or the length of s.
static size_t comment_at(const char *s, char mark)
{
    size_t i = 0;
    while (s[i] != '\0' && !(i > 0 && s[i] == mark && isspace((unsigned char)s[i - 1])))
        i++;
    return i;
}

static const char *unquote(const char *s, struct arena *arena)
{
    const char *close = *s == '"' || *s == '\'' ? strchr(s + 1, *s) : NULL;
    if (close == NULL)
        return NULL;
    size_t blanks = strspn(close + 1, BLANKS);
    char next = close[1 + blanks];
    if (next != '\0' && (blanks == 0 || (next != ';' && next != '#')))
        return NULL;
    return arena_dup_text(arena, (struct span){s + 1, (size_t)(close - s - 1)});
}

static bool is_command(const struct reader *r)
{
    return strcmp(r->name, "command") == 0;
}

// Removing these quotes would change a working password, entity tag or consumer group.
bool config_keeps_quotes(const char *name)
{
    return strncmp(name, "header.", 7) == 0 || strstr(name, "password") != NULL ||
           strcmp(name, "token") == 0 || strcmp(name, "group") == 0;
}

// The shell needs the quotes around "$HOME/my app". shell_command() restores those of other paths.
static bool is_path_from_variable(const char *command)
{
    return command[0] == '$' && command[strcspn(command, "/ ")] != ' ';
}

// Whether " #" cannot be part of the value.
static bool is_typed(const struct reader *r, const char *value, size_t hash)
{
    if (strcmp(r->section, "kafka") == 0)
        return !config_keeps_quotes(r->name) && strspn(value, "-0123456789" BLANKS) == hash;
    const struct option *o = config_find_option(r->section, r->name);
    return o != NULL && o->kind != KIND_TEXT;
}

// Whether the quotes around the whole value are those of a list's only item.
static bool is_quoted_item(const struct reader *r)
{
    return strchr(r->unquoted, ' ') != NULL && strpbrk(r->unquoted, ",\"") == NULL &&
           config_lists_quoted(config_find_option(r->section, r->name));
}

static const char *final_value(struct reader *r)
{
    if (r->unquoted != NULL && is_quoted_item(r))
        return arena_printf(r->l->arena, "\"%s\"", r->unquoted);
    if (r->unquoted != NULL && config_keeps_quotes(r->name))
        warn(r, r->origin, "the quotes are part of this value; remove them if it has none");
    else if (r->unquoted != NULL && !(is_command(r) && is_path_from_variable(r->unquoted)))
        return r->unquoted;

    char *value = arena_dup_text(r->l->arena, text_span(&r->value));
    size_t hash = comment_at(value, '#');
    if (value[hash] != '\0' && is_typed(r, value, hash)) {
        value[hash] = '\0';
        return trim(value);
    }
    if (value[hash] != '\0')
        warn(r, r->origin,
             "\" #\" and the text after it are part of the value; start a comment with \" ;\"");
    if (r->has_comment && is_command(r) && r->unquoted == NULL && value[0] != '\0')
        warn(r, r->origin,
             "\" ;\" starts a comment, so the command ends there; put the whole command in quotes");
    return value;
}

static int compare_texts(const void *left, const void *right)
{
    return strcmp(left, right);
}

// False if the file has had the current setting before.
static bool note_setting(struct reader *r)
{
    const char *key = arena_printf(r->l->arena, "[%s]%s", r->section, r->name);
    if (tfind(key, &r->seen, compare_texts) != NULL)
        return false;
    CHECK(tsearch(memory_copy_text(key), &r->seen, compare_texts) != NULL);
    return true;
}

static void finish_setting(struct reader *r)
{
    if (r->name == NULL)
        return;
    if (r->section[0] == '\0') {
        config_error(r->l, r->origin, "\"%s\" must follow a [section] header", r->name);
        r->errors++;
    } else if (!note_setting(r)) {
        config_error(r->l, r->origin, "%s.%s is set a second time in this file", r->section,
                     r->name);
        r->errors++;
    } else {
        const char *value = final_value(r);
        if (!is_command(r) && strstr(value, "${") != NULL)
            warn(r, r->origin,
                 "${...} is not expanded; use a HOLDFAST_ environment variable, an option ending "
                 "in _env, or --set");
        config_add_setting(r->l, r->section, r->name, value, r->origin);
    }
    r->name = NULL;
}

static bool looks_like_setting(const struct reader *r, const char *line)
{
    if (line[0] == '[')
        return strcmp(line + 1 + strspn(line + 1, NAME_CHARACTERS), "]") == 0;
    size_t n = strspn(line, NAME_CHARACTERS);
    if (n == 0 || n > MAX_NAME_BYTES || line[n + strspn(line + n, BLANKS)] != '=')
        return false;
    char name[MAX_NAME_BYTES + 1];
    (void)snprintf(name, sizeof name, "%.*s", (int)n, line);
    // A DSN is rightly continued with lines such as port=5432.
    return strchr(name, '.') != NULL || config_find_option(r->section, name) != NULL;
}

static void continue_setting(struct reader *r, const char *line)
{
    if (!r->warned && looks_like_setting(r, line)) {
        warn(r, here(r),
             "this indented line continues the value; remove the indentation to make it a "
             "separate setting");
        r->warned = true;
    }
    if (config_lists_phrases(config_find_option(r->section, r->name)) && r->value.n > 0 &&
        r->value.p[r->value.n - 1] != ',' && line[0] != ',')
        warn(r, here(r), "this line continues the previous item; add a comma to start a new item");
    text_add_char(&r->value, ' ');
    text_add_str(&r->value, line);
    r->unquoted = NULL;
}

static void begin_setting(struct reader *r, const char *name, char *value)
{
    if (strlen(name) > MAX_NAME_BYTES) {
        syntax_error(r, "the name of the option is too long");
        return;
    }
    r->name = name;
    r->origin = here(r);
    r->warned = false;
    r->unquoted = unquote(value + strspn(value, BLANKS), r->l->arena);
    size_t end = comment_at(value, ';');
    r->has_comment = value[end] != '\0';
    value[end] = '\0';
    text_reset(&r->value);
    text_add_str(&r->value, trim(value));
}

static void read_line(struct reader *r, char *raw)
{
    if (span_starts_with(span_of(raw), SPAN_LIT(BYTE_ORDER_MARK))) {
        raw += strlen(BYTE_ORDER_MARK);
        text_addf(&r->l->cfg->origins->warnings,
                  "%s: ignored a byte-order mark (U+FEFF), as joining files leaves one\n", here(r));
    }
    char *line = trim(raw);
    if (line[0] == '\0' || line[0] == ';' || line[0] == '#')
        return;
    if (line > raw && r->name != NULL) {
        continue_setting(r, line);
        return;
    }
    finish_setting(r);
    bool is_section = line[0] == '[';
    size_t end = strcspn(line, is_section ? "]" : "=:");
    bool is_complete = end < comment_at(line, ';');
    line[end] = '\0';
    if (!config_refuse_invisible(r->l, here(r), "the line", line)) {
        r->errors++;
        return;
    }
    if (!is_complete) {
        syntax_error(r, "expected [section] or name = value");
        return;
    }
    if (!is_section)
        begin_setting(r, trim(line), line + end + 1);
    else if (end > MAX_SECTION_BYTES)
        syntax_error(r, "the name of the section is too long");
    else
        r->section = trim(line + 1);
}

bool config_read_file(struct loading *l, const char *path)
{
    size_t line = 0;
    char *text = config_read_text(l->arena, path, MAX_FILE_BYTES, &line);
    if (text == NULL) {
        int error = errno;
        config_error(l, error == EILSEQ ? arena_printf(l->arena, "%s:%zu", path, line) : path, "%s",
                     error == EFBIG ? "the file is larger than 8 MiB" : text_file_problem(error));
        return false;
    }
    const char *line_end = strchr(text, '\n') != NULL ? "\n" : "\r";
    struct reader r = {.l = l, .path = path, .section = ""};
    while (text != NULL && r.errors < MAX_ERRORS && l->cfg->origins->n <= MAX_SETTINGS) {
        r.line++;
        read_line(&r, strsep(&text, line_end));
    }
    finish_setting(&r);
    text_free(&r.value);
    tdestroy(r.seen, free);
    if (l->cfg->origins->n > MAX_SETTINGS) {
        config_error(l, path, "the file has more than %d settings", MAX_SETTINGS);
        return false;
    }
    return r.errors < MAX_ERRORS;
}
