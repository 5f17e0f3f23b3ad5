#include "config/secret.h"

#include <sys/stat.h>

#include "base/memory.h"
#include "config/config_int.h"

const char *config_secret_file(const struct config *cfg, const char *section, const char *name)
{
    const struct setting *s = cfg->origins != NULL ? config_setting(cfg, section, name) : NULL;
    return s != NULL ? s->file : NULL;
}

const char *config_reread(struct arena *arena, const char *file, bool has_comments)
{
    struct stat status;
    // Opening a pipe a second time would block.
    if (file == NULL || stat(file, &status) != 0 || !S_ISREG(status.st_mode))
        return NULL;
    const char *value = config_read_text(arena, file, MAX_SECRET_BYTES, has_comments);
    return value != NULL && *value != '\0' ? value : NULL;
}

char *config_secret_read(const char *file)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    return memory_copy_text(config_reread(arena, file, false));
}
