/* Loads a plugin's library, and detaches it from its file.
 *
 * The pages are replaced after the load. Loading a copy of the file instead would need a writable
 * folder, or would change the path that $ORIGIN and dladdr() depend on. */
#include "worker/library.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/c_locale.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/text.h"
#include "sdk/c/include/holdfast/plugin.h"

/* librdkafka's threads are left out, because it starts them at any time. */
static size_t count_threads(void)
{
    glob_t found = {0};
    size_t n = 0;
    bool listed = glob("/proc/self/task/*/comm", GLOB_NOSORT, NULL, &found) == 0;
    for (size_t i = 0; listed && i < found.gl_pathc; i++) {
        char name[4] = "";
        int fd = open(found.gl_pathv[i], O_RDONLY | O_CLOEXEC);
        if (fd < 0)
            continue;
        if (read(fd, name, sizeof name) > 0 && memcmp(name, "rdk:", sizeof name) != 0)
            n++;
        (void)close(fd);
    }
    globfree(&found);
    return n;
}

const char *library_load(const char *path, struct library *ret)
{
    size_t threads = count_threads();
    c_locale_leave();
    *ret = (struct library){.handle = dlopen(path, RTLD_NOW | RTLD_LOCAL)};
    (void)c_locale_enter();
    if (ret->handle == NULL)
        return dlerror();
    ret->started_threads = count_threads() > threads;
    ret->exports = dlsym(ret->handle, "holdfast_plugin");
    ret->worker = dlsym(ret->handle, "holdfast_worker");
    if (ret->exports == NULL)
        return "the library does not export holdfast_plugin";
    if (ret->exports->abi != HOLDFAST_PLUGIN_ABI)
        return "unsupported holdfast_plugin.abi; rebuild with this release's holdfast/plugin.h";
    return ret->exports->step == NULL ? "holdfast_plugin.step is NULL" : NULL;
}

const char *library_load_worker(const char *path, struct library *ret)
{
    const char *error = library_load(path, ret);
    if (ret->handle != NULL && ret->worker == NULL)
        return "the library does not export holdfast_worker; include holdfast/worker.h, or load it "
               "with [handler.NAME]";
    return error;
}

static void add_digest(const char *path, struct text *digests)
{
    struct stat status;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    size_t n = fstat(fd, &status) == 0 ? (size_t)status.st_size : 0;
    void *bytes = n > 0 ? mmap(NULL, n, PROT_READ, MAP_PRIVATE, fd, 0) : MAP_FAILED;
    if (bytes != MAP_FAILED) {
        struct digest digest = digest_bytes((struct span){bytes, n});
        text_add_str(digests, digest.text);
        (void)munmap(bytes, n);
    }
    (void)close(fd);
}

/* A memory file also works where anonymous memory may not become executable. */
static bool replace_pages(char *start, size_t n, int protection)
{
    CHECK(n > 0);
    int fd = (int)syscall(SYS_memfd_create, "plugin", MFD_CLOEXEC);
    bool copied = fd >= 0;
    for (size_t done = 0; copied && done < n;) {
        /* The address sanitizer's write() would object to the padding between variables. */
        long written = syscall(SYS_write, fd, start + done, n - done);
        copied = written > 0;
        done += copied ? (size_t)written : 0;
    }
    /* Map it elsewhere first, because a refused MAP_FIXED may leave a hole. */
    /* NOLINTBEGIN(clang-analyzer-security.MmapWriteExec): the loader chose this protection */
    void *trial = copied ? mmap(NULL, n, protection, MAP_PRIVATE, fd, 0) : MAP_FAILED;
    bool replaced = trial != MAP_FAILED && munmap(trial, n) == 0 &&
                    mmap(start, n, protection, MAP_PRIVATE | MAP_FIXED, fd, 0) != MAP_FAILED;
    /* NOLINTEND(clang-analyzer-security.MmapWriteExec) */
    int error = errno;
    if (fd >= 0)
        (void)close(fd);
    errno = error;
    return replaced;
}

static const char *replace_mappings(const char *path)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    if (maps == NULL)
        return "cannot read /proc/self/maps";
    const char *error = "the library is not in /proc/self/maps";
    char line[PATH_MAX + 128];
    while (fgets(line, sizeof line, maps) != NULL) {
        void *start = NULL, *end = NULL;
        char mode[5] = "";
        line[strcspn(line, "\n")] = '\0';
        const char *name = strchr(line, '/');
        if (name == NULL || strcmp(name, path) != 0 ||
            sscanf(line, "%p-%p %4s", &start, &end, mode) != 3 || mode[0] != 'r' || mode[3] != 'p')
            continue;
        int protection =
            PROT_READ | (mode[1] == 'w' ? PROT_WRITE : 0) | (mode[2] == 'x' ? PROT_EXEC : 0);
        bool replaced = replace_pages(start, (size_t)((char *)end - (char *)start), protection);
        error = replaced ? NULL : strerror(errno);
        if (!replaced)
            break;
    }
    (void)fclose(maps);
    return error;
}

static const char *copy_files(struct library *library)
{
    struct link_map *first = NULL;
    char folder[PATH_MAX], path[PATH_MAX];
    if (dlinfo(library->handle, RTLD_DI_LINKMAP, (void *)&first) != 0 ||
        realpath(first->l_name, folder) == NULL)
        return "cannot find the library's file";
    size_t folder_n = (size_t)(strrchr(folder, '/') - folder) + 1;
    struct text digests CLEANUP(text_free) = TEXT_EMPTY;
    /* What such a thread wrote between the copy and the replacement would be lost. */
    const char *error = library->started_threads ? "its constructors have started a thread" : NULL;
    for (const struct link_map *object = first; object != NULL; object = object->l_next) {
        if (realpath(object->l_name, path) == NULL || strncmp(path, folder, folder_n) != 0)
            continue;
        add_digest(path, &digests);
        error = error != NULL ? error : replace_mappings(path);
    }
    library->digest = digest_bytes(text_span(&digests));
    return error;
}

const char *library_make_private(struct library *library)
{
    static struct library *seen;
    static size_t seen_n;
    for (size_t i = 0; i < seen_n; i++)
        if (seen[i].handle == library->handle) {
            library->digest = seen[i].digest;
            return NULL;
        }
    const char *error = copy_files(library);
    seen = memory_resize(seen, seen_n + 1, sizeof(*seen));
    seen[seen_n++] = *library;
    return error;
}

void library_warn_shared(const char *name, const char *why)
{
    log_event(LOG_WARN, "handler.library_not_copied", LOG_TEXT("handler", name),
              LOG_TEXT("detail", why),
              LOG_TEXT("advice", "replace the file with mv or install; cp would crash the pod"));
}
