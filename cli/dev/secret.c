#include "cli/dev/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/uuid.h"
#include "cli/command.h"

static const char advice[] = "delete the file, and holdfast up creates another";

FILE *secret_create_file(const char *path)
{
    (void)unlink(path); // another user may have the old file open
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    FILE *file = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (fd >= 0 && file == NULL)
        close(fd);
    return file;
}

static bool create(const char *path, char ret[SECRET_MAX + 1])
{
    unsigned char bytes[16];
    uuid_random_bytes(bytes, sizeof bytes);
    for (size_t i = 0; i < sizeof bytes; i++)
        (void)snprintf(ret + (2 * i), 3, "%02x", bytes[i]);
    FILE *out = secret_create_file(path);
    bool written = out != NULL && fprintf(out, "%s\n", ret) > 0;
    written = out != NULL && fclose(out) == 0 && written;
    if (!written)
        say_error("choose another --dir", "%s: %s", path, strerror(errno));
    return written;
}

bool secret_load(const char *path, char ret[SECRET_MAX + 1])
{
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-";
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT)
        return create(path, ret);
    char text[SECRET_MAX + 3] = "";
    // A copy of the folder may have lost the file's mode.
    bool was_read =
        fd >= 0 && fchmod(fd, S_IRUSR | S_IWUSR) == 0 && read(fd, text, sizeof text - 1) >= 0;
    if (!was_read)
        say_error(advice, "%s: %s", path, strerror(errno));
    if (fd >= 0)
        close(fd);
    if (!was_read)
        return false;
    size_t n = strspn(text, allowed);
    if (n < SECRET_MIN || n > SECRET_MAX || (text[n] != '\0' && strcmp(text + n, "\n") != 0)) {
        say_error(advice, "%s must have %d to %d characters of A-Z a-z 0-9 _ -", path, SECRET_MIN,
                  SECRET_MAX);
        return false;
    }
    memcpy(ret, text, n);
    ret[n] = '\0';
    return true;
}
