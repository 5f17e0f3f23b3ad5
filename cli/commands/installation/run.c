// holdfast run: a production pod.
#include "base/service.h"
#include "cli/commands.h"
#include "cli/pod.h"
#include "cli/session.h"

int command_run(struct invocation *inv)
{
    service_fork_init();
    service_raise_file_limit();
    struct config *cfg CLEANUP(config_drop) =
        session_config(inv, CONFIG_NEEDS_POSTGRES | CONFIG_NEEDS_KAFKA);
    return cfg != NULL ? pod_run(cfg, invocation_flag(inv, "by-up")) : EXIT_CANNOT_RUN;
}
