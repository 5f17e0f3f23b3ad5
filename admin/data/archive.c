#include "admin/data/archive_int.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

static const char *sync_directory(const char *path)
{
    char resolved[PATH_MAX];
    if (realpath(path, resolved) == NULL)
        return strerror(errno);
    strrchr(resolved, '/')[1] = '\0';
    int fd = open(resolved, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return strerror(errno);
    const char *error = fsync(fd) == 0 ? NULL : strerror(errno);
    close(fd);
    return error;
}

static const char *prepare(int fd, const char *path)
{
    struct stat file;
    if (flock(fd, LOCK_EX | LOCK_NB) != 0)
        return errno == EWOULDBLOCK ? "another purge is writing to it" : strerror(errno);
    if (fstat(fd, &file) != 0)
        return strerror(errno);
    if (!S_ISREG(file.st_mode))
        return "not a regular file, so it cannot be synced to disk";
    char first = '{', last = '\n';
    if (file.st_size > 0 &&
        (pread(fd, &first, 1, 0) < 0 || pread(fd, &last, 1, file.st_size - 1) < 0))
        return strerror(errno);
    if (first != '{')
        return "it exists and is not a JSON Lines file";
    if (last != '\n')
        return "its last line is incomplete; remove that line, whose run was not deleted";
    return sync_directory(path);
}

const char *archive_open(const char *path, int *ret_fd)
{
    int fd = open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0)
        return strerror(errno);
    const char *error = prepare(fd, path);
    if (error != NULL)
        close(fd);
    else
        *ret_fd = fd;
    return error;
}

const char *archive_append(int fd, struct span lines)
{
    off_t size = lseek(fd, 0, SEEK_END);
    if (size < 0)
        return strerror(errno);
    size_t done = 0;
    while (done < lines.n) {
        ssize_t n = write(fd, lines.p + done, lines.n - done);
        if (n >= 0)
            done += (size_t)n;
        else if (errno != EINTR)
            break;
    }
    if (done == lines.n && fsync(fd) == 0)
        return NULL;
    int cause = errno;
    return ftruncate(fd, size) == 0 ? strerror(cause) : "a write failed and could not be undone";
}
