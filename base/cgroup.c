/* Reads the memory controller of cgroup v1 and v2. */
#include "base/cgroup.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/sysinfo.h>

#include "base/text.h"

#define UNLIMITED (INT64_C(1) << 60) /* v1 has a larger number instead of "max" */
enum { FULL_BUFFERS_MIB = 4096, SMALLEST_BUFFERS_MIB = 256, LINE_SIZE = 128 };

static struct {
    int64_t limit;
    bool kills_all;
    char folder[PATH_MAX]; /* of the group that has the limit */
} group;

static FILE *open_in(const char *folder, const char *name)
{
    struct text path CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&path, "%s/%s", folder, name);
    return fopen(path.p, "re");
}

/* Returns 0 for a missing file. */
static int64_t read_number(const char *folder, const char *name)
{
    FILE *file = open_in(folder, name);
    if (file == NULL)
        return 0;
    char line[LINE_SIZE];
    line[fread(line, 1, sizeof(line) - 1, file)] = '\0';
    (void)fclose(file);
    return strncmp(line, "max", 3) == 0 ? UNLIMITED : strtoll(line, NULL, 10);
}

/* Without a cgroup namespace, a container's own group is mounted at the top, and its path does not
 * exist. Walking up finds that too. */
static void find_limit(const char *root, const char *mount, char *path, const char *file)
{
    bool kills_all = false;
    for (char *end = path + strcspn(path, "\n"); end != NULL; end = strrchr(path, '/')) {
        *end = '\0';
        char folder[PATH_MAX];
        if (snprintf(folder, sizeof(folder), "%s%s%s", root, mount, path) >= PATH_MAX)
            continue;
        kills_all |= read_number(folder, "memory.oom.group") == 1;
        int64_t limit = read_number(folder, file);
        if (limit > 0 && limit < (group.limit > 0 ? group.limit : UNLIMITED)) {
            group.limit = limit;
            group.kills_all = kills_all;
            memcpy(group.folder, folder, sizeof(folder));
        }
    }
}

void cgroup_init(void)
{
    const char *root = "";
#ifdef HOLDFAST_STOP_POINTS
    const char *test_root = getenv("HOLDFAST_TEST_ROOT");
    root = test_root != NULL ? test_root : root;
#endif
    memset(&group, 0, sizeof(group));
    FILE *file = open_in(root, "proc/self/cgroup");
    if (file == NULL)
        return;
    for (char line[PATH_MAX]; fgets(line, sizeof(line), file) != NULL;) {
        if (strncmp(line, "0::/", 4) == 0)
            find_limit(root, "/sys/fs/cgroup", strchr(line, '/'), "memory.max");
        else if (strstr(line, ":memory:/") != NULL)
            find_limit(root, "/sys/fs/cgroup/memory", strchr(line, '/'), "memory.limit_in_bytes");
    }
    (void)fclose(file);
}

int64_t cgroup_memory_limit(void)
{
    return group.limit;
}

size_t cgroup_buffer_size(size_t full)
{
    int64_t mib = group.limit >> 20;
    if (group.limit == 0 || mib >= FULL_BUFFERS_MIB)
        return full;
    return full / FULL_BUFFERS_MIB * (size_t)MAX(mib, SMALLEST_BUFFERS_MIB);
}

bool cgroup_kills_all(void)
{
    return group.kills_all;
}

/* Subtracting the caches from memory.current would take two reads, and count a file that was
 * deleted between them. The first two fields include tmpfs. */
static int64_t read_used(void)
{
    static const char *const fields[] = {"active_anon ",       "inactive_anon ", "unevictable ",
                                         "kernel_stack ",      "pagetables ",    "sock ",
                                         "slab_unreclaimable "};
    FILE *file = open_in(group.folder, "memory.stat");
    if (file == NULL)
        return 0;
    int64_t used = 0;
    for (char line[LINE_SIZE]; fgets(line, sizeof(line), file) != NULL;)
        for (size_t i = 0; i < COUNT_OF(fields); i++)
            if (strncmp(line, fields[i], strlen(fields[i])) == 0)
                used += strtoll(line + strlen(fields[i]), NULL, 10);
    (void)fclose(file);
    return used;
}

static int64_t read_free_swap(void)
{
    struct sysinfo machine;
    if (sysinfo(&machine) != 0 || machine.freeswap == 0)
        return 0;
    int64_t allowed = read_number(group.folder, "memory.swap.max") -
                      read_number(group.folder, "memory.swap.current");
    return allowed > 0 ? MIN(allowed, (int64_t)machine.freeswap * machine.mem_unit) : 0;
}

struct cgroup_usage cgroup_usage(void)
{
    int64_t limit = read_number(group.folder, "memory.max");
    if (limit <= 0 || limit >= UNLIMITED)
        return (struct cgroup_usage){0};
    return (struct cgroup_usage){read_used(), limit + read_free_swap()};
}
