#ifndef HOLDFAST_WORKER_PLUGIN_INT_H
#define HOLDFAST_WORKER_PLUGIN_INT_H

#include "schemas/codec/canon.h"
#include "sdk/c/include/holdfast/plugin.h"
#include "worker/worker_int.h"

struct worker_plugin {
    struct holdfast_host host; /* first, so that its callbacks can cast it */
    const struct holdfast_worker *exports;
    char *argument;
    struct digest digest;
    pthread_t thread;
    bool has_thread;
    atomic_bool returned; /* serve() has, and `error` is set */
    char error[256];
    _Atomic uint64_t crashed_id; /* a call whose thread waits to end the pod, or 0 */
    struct worker_plugin *next;
};

/* plugin.c. These two return the problem, or NULL. plugin_load() sets `w->plugin`. Thread: main. */
const char *plugin_load(struct worker *w);
const char *plugin_start(struct worker_process *p);
/* Whether the plugin is loaded, and none of its functions executes. It may then start again. */
bool plugin_has_stopped(struct worker *w);
/* Why it has closed its socket. */
const char *plugin_failure(const struct worker *w);
/* After its socket has been closed: waits until then for its functions and its close(). */
void plugin_close(struct worker *w, int64_t until_us);

/* plugin_crash.c. plugin_watch_crashes() sets the callbacks of the host. */
void plugin_watch_crashes(struct worker_plugin *plugin);
/* Reports the call in which the plugin has crashed as lost, if there is one. */
void plugin_note_crash(struct worker_process *p);

#endif
