// holdfast run: a production pod.
#include "base/service.h"
#include "cli/commands.h"
#include "cli/pod.h"
#include "cli/session.h"

int command_run(struct invocation *inv)
{
    service_fork_init();
    service_raise_file_limit();
    // Not in the file that holdfast up writes, which other pods may use.
    static const char *const of_up[] = {"pod.newest_build_only=true"};
    bool by_up = invocation_flag(inv, "by-up");
    struct config *cfg CLEANUP(config_drop) = session_config_with(
        inv, CONFIG_NEEDS_POSTGRES | CONFIG_NEEDS_KAFKA, of_up, by_up ? COUNT_OF(of_up) : 0);
    return cfg != NULL ? pod_run(cfg, by_up) : EXIT_CANNOT_RUN;
}
