/* The appliance is a folder, in which each entry is a symbolic link such as leases/10.0.0.1. */
#include "ipam.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { ADDRESSES = 254, PATH_BYTES = 64 };

struct ipam {
    int folder;
};

struct ipam *ipam_login(const char *appliance)
{
    (void)mkdir(appliance, 0777);
    struct ipam *ipam = malloc(sizeof *ipam);
    if (ipam != NULL)
        ipam->folder = open(appliance, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (ipam != NULL && ipam->folder >= 0)
        return ipam;
    free(ipam);
    return NULL;
}

void ipam_logout(struct ipam *ipam)
{
    close(ipam->folder);
    free(ipam);
}

/* False unless the address is one of the pool. */
static bool locate(const struct ipam *ipam, const char *table, const char *address, char *path)
{
    if (strncmp(address, "10.0.0.", 7) != 0 || address[strspn(address, "0123456789.")] != '\0')
        return false;
    (void)mkdirat(ipam->folder, table, 0777);
    return snprintf(path, PATH_BYTES, "%s/%s", table, address) < PATH_BYTES;
}

static bool owns(const struct ipam *ipam, const char *owner, const char *address)
{
    char path[PATH_BYTES], target[256];
    ssize_t length = locate(ipam, "leases", address, path)
                         ? readlinkat(ipam->folder, path, target, sizeof target)
                         : -1;
    return length == (ssize_t)strlen(owner) && memcmp(target, owner, strlen(owner)) == 0;
}

enum ipam_status ipam_allocate(struct ipam *ipam, const char *owner, char address[16])
{
    char path[PATH_BYTES];
    for (int n = 1; n <= ADDRESSES; n++) {
        (void)snprintf(address, 16, "10.0.0.%d", n);
        if (owns(ipam, owner, address))
            return IPAM_OK;
    }
    for (int n = 1; n <= ADDRESSES; n++) {
        (void)snprintf(address, 16, "10.0.0.%d", n);
        if (locate(ipam, "leases", address, path) && symlinkat(owner, ipam->folder, path) == 0)
            return IPAM_OK;
        if (errno != EEXIST)
            return IPAM_OFFLINE;
    }
    return IPAM_FULL;
}

enum ipam_status ipam_release(struct ipam *ipam, const char *owner, const char *address)
{
    return owns(ipam, owner, address) ? ipam_set(ipam, "leases", address, NULL) : IPAM_OK;
}

enum ipam_status ipam_set(struct ipam *ipam, const char *table, const char *address,
                          const char *host)
{
    char path[PATH_BYTES];
    if (!locate(ipam, table, address, path))
        return IPAM_FULL;
    if (unlinkat(ipam->folder, path, 0) != 0 && errno != ENOENT)
        return IPAM_OFFLINE;
    return host == NULL || symlinkat(host, ipam->folder, path) == 0 ? IPAM_OK : IPAM_TIMEOUT;
}
