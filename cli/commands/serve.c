// holdfast serve: the HTTP API and the web console.
#include <signal.h>

#include "cli/commands.h"
#include "cli/session.h"
#include "console/api/api.h"

int command_serve(struct invocation *inv)
{
    struct config *cfg CLEANUP(config_drop) =
        session_config(inv, CONFIG_NEEDS_POSTGRES | CONFIG_NEEDS_KAFKA);
    if (cfg == NULL)
        return EXIT_CANNOT_RUN;
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals, NULL); // before the server's threads inherit the mask
    signal(SIGPIPE, SIG_IGN);
    const char *error;
    struct api *api = api_start(cfg, &error);
    if (api == NULL) {
        say_error("correct the [api] options; see docs/HTTP-API.md", "cannot serve on %s: %s",
                  cfg->api.listen, error);
        return EXIT_CANNOT_RUN;
    }
    printf("listening on %s\n", api_url(api));
    fflush(stdout);
    int received;
    sigwait(&signals, &received);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL); // a second signal exits at once
    api_stop(api);
    return EXIT_HOLDS;
}
