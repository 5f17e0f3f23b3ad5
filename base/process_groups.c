/* Searches /proc for the subprocesses of a child. */
#include "base/process_groups.h"

#include <dirent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/process_tree.h"

enum { MAX_DEPTH = 64, NAME_SIZE = 64, STAT_SIZE = 1024 };
enum stat_field { STAT_PARENT = 4, STAT_START_TIME = 22, STAT_IGNORED_SIGNALS = 33 };

struct process_group {
    pid_t id;
    int64_t leader_start; /* tells the group from a later one with the same ID */
};

struct search {
    struct process_groups *groups;
    pid_t own_group;
    int64_t since; /* in clock ticks since boot, like all start times here */
};

static int64_t ticks_at(int64_t mono_us)
{
    struct timespec boot;
    CHECK(clock_gettime(CLOCK_BOOTTIME, &boot) == 0);
    int64_t boot_us = boot.tv_sec * CLOCK_SECOND + boot.tv_nsec / 1000;
    return (boot_us - (clock_mono_us() - mono_us)) / (CLOCK_SECOND / sysconf(_SC_CLK_TCK));
}

static FILE *open_of(pid_t pid, const char *name)
{
    char path[2 * NAME_SIZE];
    snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, name);
    return fopen(path, "re");
}

/* Returns -1 if the process is gone. */
static int64_t stat_of(pid_t pid, enum stat_field wanted)
{
    char stat[STAT_SIZE];
    FILE *file = open_of(pid, "stat");
    if (file == NULL)
        return -1;
    stat[fread(stat, 1, sizeof(stat) - 1, file)] = '\0';
    (void)fclose(file);
    const char *field = strrchr(stat, ')'); /* the name, field 2, may contain anything */
    for (int n = 2; field != NULL && n < (int)wanted; n++)
        field = strchr(field + 1, ' ');
    return field != NULL ? strtoll(field, NULL, 10) : -1;
}

static int64_t start_of(pid_t pid)
{
    return stat_of(pid, STAT_START_TIME);
}

/* Returns the next numbered entry, or 0. */
static pid_t next_pid(DIR *folder)
{
    for (const struct dirent *entry; folder != NULL && (entry = readdir(folder)) != NULL;) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);
        if (pid > 0)
            return pid;
    }
    return 0;
}

static void add(struct process_groups *groups, pid_t id)
{
    if (id <= 1 || id == getpgrp())
        return;
    for (size_t i = 0; i < groups->n; i++)
        if (groups->items[i].id == id)
            return;
    groups->items = memory_resize(groups->items, groups->n + 1, sizeof(*groups->items));
    groups->items[groups->n++] = (struct process_group){id, start_of(id)};
}

static void visit(const struct search *s, pid_t pid, int depth)
{
    pid_t group = getpgid(pid);
    if (group != s->own_group && depth > 0 && start_of(pid) < s->since)
        return;
    if (group != s->own_group)
        add(s->groups, group);
    struct pids children CLEANUP(pids_free) = {0};
    if (depth < MAX_DEPTH)
        pids_add_children(&children, pid);
    for (size_t i = 0; i < children.n; i++)
        visit(s, children.items[i], depth + 1);
}

void process_groups_add_descendants(struct process_groups *groups, const struct child *child,
                                    int64_t since_us)
{
    if (child->pid > 0)
        visit(&(struct search){groups, child->guard, ticks_at(since_us)}, child->pid, 0);
}

static bool has_variable(pid_t pid, const char *variable)
{
    FILE *file = open_of(pid, "environ");
    if (file == NULL)
        return false;
    char *entry CLEANUP(memory_drop) = NULL;
    size_t size = 0;
    bool found = false;
    while (!found && getdelim(&entry, &size, '\0', file) > 0)
        found = strcmp(entry, variable) == 0;
    (void)fclose(file);
    return found;
}

void process_groups_add_orphans(struct process_groups *groups, const char *variable,
                                int64_t since_us)
{
    int64_t since = ticks_at(since_us);
    pid_t session = getsid(0);
    DIR *all = opendir("/proc");
    for (pid_t pid; (pid = next_pid(all)) != 0;) {
        pid_t group = getpgid(pid);
        if (getsid(pid) != session || start_of(pid) < since)
            continue;
        int64_t leader_start = start_of(group);
        if ((leader_start < 0 || leader_start >= since) && has_variable(pid, variable))
            add(groups, group);
    }
    if (all != NULL)
        closedir(all);
}

/* nohup ignores SIGHUP, and a shell makes its `&` commands ignore SIGINT and SIGQUIT. */
static bool is_background(pid_t pid)
{
    const int64_t hangup = 1 << (SIGHUP - 1), keys = 1 << (SIGINT - 1) | 1 << (SIGQUIT - 1);
    int64_t ignored = stat_of(pid, STAT_IGNORED_SIGNALS);
    return (ignored & hangup) != 0 || (ignored & keys) == keys;
}

static bool is_offspring(pid_t pid, const struct child *child, const char *variable)
{
    return pid != child->guard && getsid(pid) == getsid(0) &&
           (getpgid(pid) == child->guard || has_variable(pid, variable));
}

void process_groups_kill_orphans(const struct child *child, const char *variable, int64_t since_us)
{
    int64_t since = ticks_at(since_us);
    pid_t session = getsid(0);
    DIR *all = opendir("/proc");
    for (pid_t pid; (pid = next_pid(all)) != 0;) {
        if (getsid(pid) != session || start_of(pid) < since || !is_offspring(pid, child, variable))
            continue;
        pid_t top = pid;
        for (int depth = 0; depth < MAX_DEPTH && top != child->pid; depth++) {
            pid_t parent = (pid_t)stat_of(top, STAT_PARENT);
            if (parent <= 0 || !is_offspring(parent, child, variable))
                break;
            top = parent;
        }
        if (top != child->pid && start_of(top) >= since && !is_background(top))
            kill(pid, SIGKILL);
    }
    if (all != NULL)
        closedir(all);
}

void process_groups_signal(const struct process_groups *groups, int signal_number)
{
    for (size_t i = 0; i < groups->n; i++) {
        int64_t start = start_of(groups->items[i].id);
        if (start < 0 || start == groups->items[i].leader_start)
            kill(-groups->items[i].id, signal_number);
    }
}

void process_groups_free(struct process_groups *groups)
{
    free(groups->items);
    *groups = (struct process_groups){0};
}
