/* Loads the shared object of a plugin. It is never unloaded, because it may have started threads or
 * registered destructors. An error message is valid until the next call. Thread: main. */
#ifndef HOLDFAST_WORKER_LIBRARY_H
#define HOLDFAST_WORKER_LIBRARY_H

#include "schemas/codec/canon.h"

struct library {
    void *handle; /* the same for every load of one file */
    const struct holdfast_plugin *exports;
    const struct holdfast_worker *worker; /* NULL unless it exports one */
    bool started_threads;
    struct digest digest; /* empty until library_make_private() has read the files */
};

/* Returns an error message or NULL. Executes the library's constructors, but not its open(). */
const char *library_load(const char *path, struct library *ret);
/* The same for worker.NAME.library. */
const char *library_load_worker(const char *path, struct library *ret);

/* Replaces the pages of the library, and of those that it has loaded from its folder or below, with
 * a private copy, so that overwriting the files no longer affects the process. Also sets the
 * digest. Call it directly after a load. Returns why there is no copy, or NULL. For a library that
 * it has seen before, it only sets the digest. */
const char *library_make_private(struct library *library);
/* Logs what library_make_private() has returned for a handler or worker. */
void library_warn_shared(const char *name, const char *why);

#endif
