#include "cli/dev/app.h"

#include <errno.h>
#include <fnmatch.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/shell.h"
#include "cli/command.h"
#include "schemas/codec/json.h"

enum { OPEN_FOLDERS = 16 };

static bool matches(const char *pattern, const char *name)
{
    return fnmatch(pattern, name, FNM_EXTMATCH) == 0;
}

const char *app_command(const char *file, struct arena *arena)
{
    const char *program = NULL;
    if (access(file, R_OK) != 0)
        say_error("name the application's source file", "%s: %s", file, strerror(errno));
    else if (matches("*.py", file))
        program = getenv("VIRTUAL_ENV") == NULL && access(".venv/bin/python", X_OK) == 0
                      ? ".venv/bin/python -m holdfast"
                      : "python3 -m holdfast";
    else if (matches("*.?(m|c)js", file))
        program = "node";
    else if (matches("*.?(m)ts", file))
        program = "node --import tsx";
    else
        say_error("for other programs, use --set worker.app.command=COMMAND",
                  "%s is not a Python, JavaScript or TypeScript file", file);
    if (program == NULL)
        return NULL;
    return arena_printf(arena, "exec %s %s", program, shell_word(span_of(file), arena));
}

const char *app_environment(const struct config *cfg, struct arena *arena)
{
    struct text names CLEANUP(text_free) = TEXT_EMPTY;
    for (char **entry = environ; *entry != NULL; entry++) {
        const char *name = arena_dup_text(arena, (struct span){*entry, strcspn(*entry, "=")});
        bool inherit = matches("[A-Za-z_]*([A-Za-z0-9_])", name) && !matches("HOLDFAST_*", name);
        for (size_t i = 0; i < cfg->n_keys; i++)
            inherit = inherit && strcmp(cfg->keys[i].env, name) != 0;
        if (inherit)
            text_addf(&names, "%s,", name);
    }
    return arena_dup_text(arena, text_span(&names));
}

static uint64_t fingerprint; /* nftw() passes no argument to its callback */

static int add_file(const char *path, const struct stat *status, int type, struct FTW *place)
{
    const char *name = path + place->base;
    if (type == FTW_D && place->level > 0 &&
        matches("@(.*|node_modules|__pycache__|site-packages)", name))
        return FTW_SKIP_SUBTREE;
    if (type == FTW_F && matches("[!.]*.@(py|?(m|c)[jt]s)", name))
        fingerprint +=
            (uint64_t)status->st_ctim.tv_sec * 1000000000U + (uint64_t)status->st_ctim.tv_nsec;
    return FTW_CONTINUE;
}

uint64_t app_fingerprint(const char *file)
{
    const char *slash = strrchr(file, '/');
    struct text folder CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&folder, "%.*s.", slash != NULL ? (int)(slash + 1 - file) : 0, file);
    fingerprint = 0;
    (void)nftw(folder.p, add_file, OPEN_FOLDERS, FTW_PHYS | FTW_ACTIONRETVAL);
    return fingerprint;
}

// Each line of the text and traceback, after the task and step that printed it.
static void print_output(const struct json_value *record)
{
    static const char *const fields[] = {"text", "traceback"};
    struct span task = json_text(json_get(record, "task_id"));
    struct span step = json_text(json_get(record, "step"));
    for (size_t i = 0; i < COUNT_OF(fields); i++)
        for (const char *line = json_text(json_get(record, fields[i])).p; line != NULL;) {
            size_t n = strcspn(line, "\n");
            printf("app | ");
            if (task.n > 0)
                printf("[%s%s%s] ", task.p, step.n > 0 ? " " : "", step.n > 0 ? step.p : "");
            printf("%.*s\n", (int)n, line);
            line = line[n] != '\0' ? line + n + 1 : NULL;
        }
}

static void print_line(struct span line)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *record;
    struct json_error error;
    if (!json_parse(line, NULL, arena, &record, &error)) {
        printf("%.*s", SPAN_ARG(line));
        return;
    }
    struct span event = json_text(json_get(record, "event"));
    if (span_eq_text(event, "worker.output"))
        print_output(record);
    else if (span_eq_text(event, "worker.ended"))
        printf("%.*s\n", SPAN_ARG(json_text(json_get(record, "detail"))));
    else if (span_eq_text(event, "step.failed"))
        printf("task %.*s: an attempt failed (%.*s)\n",
               SPAN_ARG(json_text(json_get(record, "task_id"))),
               SPAN_ARG(json_text(json_get(record, "reason"))));
}

void app_print_log(const char *log, long *offset)
{
    FILE *in = fopen(log, "re");
    if (in == NULL)
        return;
    char *line = NULL;
    size_t capacity = 0;
    if (fseek(in, *offset, SEEK_SET) == 0)
        for (ssize_t n; (n = getline(&line, &capacity, in)) > 0 && line[n - 1] == '\n';
             *offset += n)
            print_line((struct span){line, (size_t)n});
    free(line);
    (void)fclose(in);
    (void)fflush(stdout);
}
