#include "config/secret.h"

#include <sys/stat.h>

#include "base/memory.h"
#include "config/config_int.h"

const char *config_secret_file(const struct config *cfg, const char *section, const char *name)
{
    const struct setting *s = cfg->origins != NULL ? config_setting(cfg, section, name) : NULL;
    return s != NULL ? s->file : NULL;
}

char *config_secret_read(const char *file)
{
    struct stat status;
    // Opening a pipe a second time would block.
    if (file == NULL || stat(file, &status) != 0 || !S_ISREG(status.st_mode))
        return NULL;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const char *value = config_slurp(arena, file);
    return value != NULL && *value != '\0' ? memory_copy_text(value) : NULL;
}
