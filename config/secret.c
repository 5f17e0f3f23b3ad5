#include "config/secret.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/log.h"
#include "base/memory.h"
#include "config/config_int.h"

const char *config_secret_file(const struct config *cfg, const char *section, const char *name)
{
    const struct setting *s = cfg->origins != NULL ? config_setting(cfg, section, name) : NULL;
    return s != NULL ? s->file : NULL;
}

const char *config_reread(struct arena *arena, const char *file)
{
    struct stat status;
    // Opening a pipe a second time would block.
    if (file == NULL || stat(file, &status) != 0 || !S_ISREG(status.st_mode))
        return NULL;
    const char *value = config_slurp(arena, file);
    return value != NULL && *value != '\0' ? value : NULL;
}

char *config_secret_read(const char *file)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    return memory_copy_text(config_reread(arena, file));
}

struct latest_secret {
    struct latest_secret *next;
    char *file, *value;
    bool warned;
};

// One entry for each configured file, kept until the process exits.
static struct latest_secret *latest_secrets;
static pthread_mutex_t latest_lock = PTHREAD_MUTEX_INITIALIZER;

static struct latest_secret *latest_of(const char *file)
{
    for (struct latest_secret *s = latest_secrets; s != nullptr; s = s->next)
        if (strcmp(s->file, file) == 0)
            return s;
    struct latest_secret *s = memory_new(1, sizeof *s);
    *s = (struct latest_secret){.next = latest_secrets, .file = memory_copy_text(file)};
    return latest_secrets = s;
}

const char *config_secret_latest(struct arena *arena, const char *file)
{
    struct stat status;
    // A pipe can be read only once, at the start.
    if (file == nullptr || *file == '\0' || (stat(file, &status) == 0 && S_ISFIFO(status.st_mode)))
        return nullptr;
    const char *value = config_reread(arena, file);
    const char *invisible = unicode_invisible(span_of(value), arena);
    if (invisible != nullptr)
        value = nullptr;
    pthread_mutex_lock(&latest_lock);
    struct latest_secret *s = latest_of(file);
    bool warn = value == nullptr && !s->warned, has_previous = s->value != nullptr;
    s->warned = value == nullptr;
    if (value != nullptr) {
        free(s->value);
        s->value = memory_copy_text(value);
    } else if (s->value != nullptr) {
        value = arena_dup_text(arena, span_of(s->value));
    }
    pthread_mutex_unlock(&latest_lock);
    if (warn) {
        const char *problem =
            invisible != nullptr
                ? arena_printf(arena, "contains the invisible character %s", invisible)
                : "is missing, empty or not valid text";
        log_event(
            LOG_WARN, "config.warning",
            LOG_TEXT("detail",
                     arena_printf(arena, "%s %s%s", file, problem,
                                  has_previous ? ", so its previous secret is still used" : "")));
    }
    return value;
}
