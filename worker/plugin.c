/* A worker that is a plugin. Its serve() executes on a thread of the pod, and exchanges the
 * messages of a process over a socket pair, so that its tools follow the rules of every other
 * function. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/c_locale.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "worker/library.h"
#include "worker/plugin_int.h"

const char *plugin_load(struct worker *w)
{
    struct library library;
    const char *error = library_load_worker(w->config->library, &library);
    if (error != NULL)
        return error;
    bool serves = w->all->purpose == WORKERS_SERVE;
    const char *shared = library_make_private(&library);
    if (shared != NULL && serves)
        library_warn_shared(w->config->name, shared);
    struct worker_plugin *plugin = w->plugin = memory_new(1, sizeof(*plugin));
    plugin->exports = library.worker;
    plugin->digest = library.digest;
    plugin->argument = memory_copy_text(w->config->argument);
    plugin->host = (struct holdfast_host){
        .argument = plugin->argument, .build = plugin->digest.text, .serves = serves};
    if (serves)
        plugin_watch_crashes(plugin);
    w->extra = EXTRA_FAILS;
    w->extra_retry_us = CLOCK_FOREVER;
    return NULL;
}

static void *serve(void *argument)
{
    struct worker_plugin *plugin = argument;
    c_locale_leave();
    plugin->exports->serve(&plugin->host, plugin->error, sizeof(plugin->error));
    plugin->returned = true;
    (void)close(plugin->host.input);
    return NULL;
}

const char *plugin_start(struct worker_process *p)
{
    struct worker_plugin *plugin = p->worker->plugin;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return strerror(errno);
    (void)fcntl(ends[0], F_SETFL, O_NONBLOCK);
    plugin->host.input = plugin->host.output = ends[1];
    plugin->returned = false;
    plugin->has_thread =
        supervised_attach(&p->os, ends[0]) && thread_start(&plugin->thread, "tools", serve, plugin);
    if (plugin->has_thread)
        return NULL;
    (void)close(ends[1]);
    return "there is no thread or descriptor for it";
}

static bool await_return(struct worker_plugin *plugin, int64_t until_us)
{
    while (plugin->has_thread && !plugin->returned && clock_mono_us() < until_us)
        usleep(CLOCK_MS);
    if (plugin->has_thread && plugin->returned) {
        thread_join(plugin->thread);
        plugin->has_thread = false;
    }
    return !plugin->has_thread;
}

bool plugin_has_stopped(struct worker *w)
{
    return w->plugin != NULL && await_return(w->plugin, 0);
}

const char *plugin_failure(const struct worker *w)
{
    const struct worker_plugin *plugin = w->plugin;
    return plugin->returned && plugin->error[0] != '\0' ? plugin->error : "it closed its socket";
}

void plugin_close(struct worker *w, int64_t until_us)
{
    static struct worker_plugin *abandoned; /* their threads still use them */
    struct worker_plugin *plugin = w->plugin;
    if (plugin == NULL)
        return;
    if (await_return(plugin, until_us)) {
        free(plugin->argument);
        free(plugin);
        return;
    }
    (void)pthread_detach(plugin->thread);
    plugin->next = abandoned;
    abandoned = plugin;
}
