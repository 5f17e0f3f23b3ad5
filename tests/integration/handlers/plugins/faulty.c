/* A plugin that fails in the way its `argument` option names. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "sdk/c/include/holdfast/plugin.h"

static const char *open_plugin(const char *argument, void **state)
{
    if (strcmp(argument, "refuses") == 0)
        return "licence file not found";
    *state = strdup(argument);
    return NULL;
}

static void run_step(void *state, struct holdfast_step *step)
{
    if (strcmp(state, "fails") == 0)
        step->fail(step, step->get(step, "/input"));
    if (*(const char *)state == '/') { /* blocks until that file exists */
        while (access(state, F_OK) != 0)
            usleep(10000);
        step->decide(step, "{\"decision\":\"succeed\"}");
    }
    while (strcmp(state, "spins") == 0 && !step->should_stop(step))
        usleep(1000);
}

const struct holdfast_plugin holdfast_plugin = {HOLDFAST_PLUGIN_ABI, open_plugin, run_step, free};
