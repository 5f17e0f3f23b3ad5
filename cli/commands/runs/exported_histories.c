#include "cli/commands/runs/exported_histories.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/value.h"
#include "base/text_file.h"
#include "cli/session.h"

enum { MAX_FILE_BYTES = 256 << 20, BATCH_BYTES = 8 << 20 };

static const char advice[] = "give --from a directory that --export has written";

// Returns NULL, or why the file cannot be read.
static const char *read_file(const char *path, struct arena *arena, struct span *ret)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return strerror(errno);
    struct stat status;
    const char *error = "it is not a file of at most 256 MiB";
    if (fstat(fileno(file), &status) == 0 && S_ISREG(status.st_mode) &&
        status.st_size <= MAX_FILE_BYTES) {
        struct text_file text = {.bytes = file};
        *ret = text_file_read(&text, MAX_FILE_BYTES, arena);
        error = text.error != 0 ? text_file_problem(text.error) : NULL;
    }
    (void)fclose(file);
    return error;
}

// NULL: an error has been printed.
static const struct json_value *read_history(const char *path, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *history = NULL;
    struct json_error invalid;
    struct span text = SPAN_NULL;
    const char *error = read_file(path, arena, &text);
    if (error == NULL && !json_parse(text, &limits, arena, &history, &invalid))
        error = invalid.detail.p;
    if (error == NULL && (span_is_null(value_text(history, "handler")) ||
                          !json_is(json_get(history, "journal"), JSON_ARRAY)))
        error = "it is not the history of a run";
    if (error == NULL)
        return history;
    say_error(advice, "%s: %s", path, error);
    return NULL;
}

static bool visit_files(const char *folder, struct dirent *const *files, size_t count,
                        history_visitor *visit, void *opaque)
{
    for (size_t done = 0; done < count;) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        const struct json_value *histories[HISTORY_BATCH];
        size_t n = 0;
        while (done < count && n < HISTORY_BATCH && arena_size(arena) < BATCH_BYTES) {
            const char *path = arena_printf(arena, "%s/%s", folder, files[done++]->d_name);
            histories[n] = read_history(path, arena);
            if (histories[n++] == NULL)
                return false;
        }
        if (!visit(opaque, histories, n, arena))
            return false;
    }
    return true;
}

static int is_history(const struct dirent *file)
{
    return fnmatch("*.json", file->d_name, FNM_PERIOD) == 0;
}

bool exported_histories_visit(const char *folder, history_visitor *visit, void *opaque)
{
    struct dirent **files = NULL;
    int count = scandir(folder, &files, is_history, alphasort);
    if (count <= 0)
        say_error(advice, "%s: %s", folder, count < 0 ? strerror(errno) : "it has no .json file");
    bool visited = count > 0 && visit_files(folder, files, (size_t)count, visit, opaque);
    for (int i = 0; i < count; i++)
        free(files[i]);
    free(files);
    return visited;
}
