/* Reads the children and the memory of processes from /proc. */
#include "base/process_tree.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/memory.h"

enum { MAX_PROCESSES = 65536, LINE_SIZE = 160 };

static void add(struct pids *list, pid_t pid)
{
    if (pid <= 0 || list->n == MAX_PROCESSES)
        return;
    list->items = memory_resize(list->items, list->n + 1, sizeof(*list->items));
    list->items[list->n++] = pid;
}

void pids_add_children(struct pids *list, pid_t parent)
{
    char path[LINE_SIZE + NAME_MAX];
    snprintf(path, sizeof(path), "/proc/%d/task", (int)parent);
    DIR *threads = opendir(path);
    if (threads == NULL)
        return;
    char *word CLEANUP(memory_drop) = NULL;
    size_t size = 0;
    for (const struct dirent *thread; (thread = readdir(threads)) != NULL;) {
        snprintf(path, sizeof(path), "/proc/%d/task/%s/children", (int)parent, thread->d_name);
        FILE *children = fopen(path, "re");
        if (children == NULL)
            continue;
        while (getdelim(&word, &size, ' ', children) > 1)
            add(list, (pid_t)strtol(word, NULL, 10));
        (void)fclose(children);
    }
    closedir(threads);
}

void pids_add_tree(struct pids *list, pid_t root)
{
    size_t next = list->n;
    add(list, root);
    while (next < list->n)
        pids_add_children(list, list->items[next++]);
}

void pids_free(struct pids *list)
{
    free(list->items);
    *list = (struct pids){0};
}

int64_t process_bytes(pid_t pid)
{
    char path[LINE_SIZE], line[LINE_SIZE], *field = line;
    snprintf(path, sizeof(path), "/proc/%d/statm", (int)pid);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return 0;
    line[fread(line, 1, sizeof(line) - 1, file)] = '\0';
    (void)fclose(file);
    (void)strtoll(field, &field, 10); /* the address space */
    int64_t resident = strtoll(field, &field, 10), of_files = strtoll(field, NULL, 10);
    return (resident - of_files) * sysconf(_SC_PAGESIZE);
}

/* Divides each page among the processes that map it. Without that figure, as before Linux 5.3 or
 * for another user's process, a shared page counts in full. */
static int64_t proportional_bytes(pid_t pid)
{
    char line[LINE_SIZE];
    snprintf(line, sizeof(line), "/proc/%d/smaps_rollup", (int)pid);
    FILE *file = fopen(line, "re");
    if (file == NULL)
        return process_bytes(pid);
    int64_t kib = 0;
    while (fgets(line, sizeof(line), file) != NULL)
        if (strncmp(line, "Pss_Anon:", strlen("Pss_Anon:")) == 0 ||
            strncmp(line, "Pss_Shmem:", strlen("Pss_Shmem:")) == 0)
            kib += strtoll(strchr(line, ':') + 1, NULL, 10);
    (void)fclose(file);
    return kib > 0 ? kib * 1024 : process_bytes(pid);
}

int64_t process_tree_bytes(pid_t root)
{
    struct pids tree CLEANUP(pids_free) = {0};
    pids_add_tree(&tree, root);
    int64_t bytes = 0;
    for (size_t i = 0; i < tree.n; i++)
        bytes += tree.n == 1 ? process_bytes(root) : proportional_bytes(tree.items[i]);
    return bytes;
}
