/* Lets an application in the working directory find `holdfast up`. */
#include "cli/dev/discovery.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/command.h"

static const char folder[] = ".holdfast", facts[] = ".holdfast/stack.json",
                  start_lock[] = ".holdfast/start.lock";

/* A stack that keeps its data in the folder locks it, and has precedence. */
static bool link_facts(const struct stack *stack)
{
    char target[PATH_MAX];
    stack_path(stack, "stack.json", target, sizeof target);
    (void)mkdir(folder, 0755);
    int fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return false;
    bool linked = flock(fd, LOCK_EX | LOCK_NB) == 0 && (unlink(facts) == 0 || errno == ENOENT) &&
                  symlink(target, facts) == 0;
    close(fd);
    return linked;
}

/* A record lock, because the processes that `up` forks do not inherit it. */
void discovery_begin_start(struct discovery *d)
{
    (void)mkdir(folder, 0755);
    d->starting = fopen(start_lock, "ae");
    if (d->starting != NULL)
        (void)fcntl(fileno(d->starting), F_SETLK, &(struct flock){.l_type = F_WRLCK});
}

void discovery_end_start(struct discovery *d)
{
    if (d->starting != NULL)
        (void)fclose(d->starting);
    d->starting = NULL;
}

static void await_start(void)
{
    struct flock shared = {.l_type = F_RDLCK};
    int fd = open(start_lock, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    if (fcntl(fd, F_SETLK, &shared) != 0) {
        if (isatty(STDERR_FILENO))
            (void)fputs("waiting for holdfast up to start\n", stderr);
        (void)fcntl(fd, F_SETLKW, &shared);
    }
    close(fd);
}

bool discovery_open(struct discovery *d, const struct stack *stack)
{
    d->linked = stack->temporary && link_facts(stack);
    if (strlen(stack->dir) < sizeof d->sockets) {
        memcpy(d->sockets, stack->dir, strlen(stack->dir) + 1);
        return true;
    }
    (void)snprintf(d->sockets, sizeof d->sockets, "/tmp/holdfast-sockets-XXXXXX");
    d->own_folder = mkdtemp(d->sockets) != NULL;
    if (!d->own_folder)
        say_error("choose a --dir with a shorter path", "%s: %s", d->sockets, strerror(errno));
    return d->own_folder;
}

const char *discovery_socket(const struct discovery *d, const char *pod, struct arena *arena)
{
    return arena_printf(arena, "%s/%s.sock", d->sockets, pod);
}

static bool is_ours(const char *path)
{
    struct stat status;
    return lstat(path, &status) == 0 && status.st_uid == geteuid();
}

bool discovery_find_config(char ret[PATH_MAX])
{
    char target[PATH_MAX];
    if (!is_ours(folder))
        return false;
    await_start();
    return realpath(facts, target) != NULL &&
           snprintf(ret, PATH_MAX, "%s/holdfast.conf", dirname(target)) < PATH_MAX && is_ours(ret);
}

void discovery_close(const struct discovery *d)
{
    char target[PATH_MAX] = "";
    /* A later stack may have replaced the link. */
    if (d->linked && readlink(facts, target, sizeof target - 1) > 0 &&
        strncmp(target, d->sockets, strlen(d->sockets)) == 0) {
        (void)unlink(facts);
        (void)rmdir(folder);
    }
    DIR *sockets = d->own_folder ? opendir(d->sockets) : NULL;
    if (sockets == NULL)
        return;
    int fd = dirfd(sockets);
    for (const struct dirent *entry; fd >= 0 && (entry = readdir(sockets)) != NULL;)
        (void)unlinkat(fd, entry->d_name, 0);
    closedir(sockets);
    (void)rmdir(d->sockets);
}
