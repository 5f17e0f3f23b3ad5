/* Finds the files that are installed with the program. */
#include "cli/installation.h"

#include <dlfcn.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"

bool installation_find(const char *relative, char ret[PATH_MAX])
{
    char program[PATH_MAX], path[PATH_MAX];
    return realpath("/proc/self/exe", program) != NULL &&
           snprintf(path, sizeof path, "%s/%s", dirname(program), relative) < PATH_MAX &&
           realpath(path, ret) != NULL;
}

void installation_configure_libraries(void)
{
#ifdef HOLDFAST_BUNDLED
    enum { SASL_PATH_TYPE_PLUGIN = 0 };
    int (*set_path)(int type, char *path); /* libsasl2 is librdkafka's dependency, not ours */
    *(void **)&set_path = dlsym(RTLD_DEFAULT, "sasl_set_path");
    char plugins[PATH_MAX];
    if (getenv("SASL_PATH") == NULL && installation_find("../lib/holdfast/sasl2", plugins))
        CHECK(set_path != NULL && set_path(SASL_PATH_TYPE_PLUGIN, plugins) == 0);
#endif
}
