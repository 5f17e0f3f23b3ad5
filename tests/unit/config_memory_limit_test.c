/* Memory limits, with copies of the kernel's files and real child processes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/cgroup.h"
#include "base/oom_guard.h"
#include "base/process.h"
#include "base/process_tree.h"
#include "config/config.h"

#define MIB (INT64_C(1) << 20)
#define CONTAINER "echo 1000000 >memory.max; echo 1 >memory.oom.group;"

static char root[] = "/tmp/holdfast-cgroup-XXXXXX";

/* `script` writes the files of /sys/fs/cgroup. */
static void given(const char *membership, const char *script)
{
    const char *setup = "cd \"$0\"; rm -rf sys; mkdir -p proc/self sys/fs/cgroup/a/b;"
                        "echo \"$1\" >proc/self/cgroup; cd sys/fs/cgroup; eval \"$2\"";
    const char *const argv[] = {"sh", "-ec", setup, root, membership, script, NULL};
    assert_true(process_run(argv, NULL, "/dev/null"));
    cgroup_init();
}

static void the_smallest_limit_applies(void **state)
{
    (void)state;
    const struct {
        const char *membership, *script;
        int64_t limit;
        bool kills_all;
    } cases[] = {
        {"0::/", CONTAINER, 1000000, true},
        {"0::/", "echo 7 >memory.max; echo 0 >memory.oom.group", 7, false},
        {"0::/", "echo max >memory.max; echo 1 >memory.oom.group", 0, false},
        {"0::/a/b", "echo 9 >a/b/memory.max; echo 7 >a/memory.max; echo 8 >memory.max", 7, false},
        {"0::/a/b", "echo 1 >a/b/memory.oom.group; echo 7 >a/memory.max", 7, true},
        {"0::/a/b", "echo 7 >a/b/memory.max; echo 1 >a/memory.oom.group", 7, false},
        {"4:memory:/docker/1\n0::/", "mkdir memory; echo 7 >memory/memory.limit_in_bytes", 7,
         false},
        {"4:memory:/", "mkdir memory; echo 9223372036854771712 >memory/memory.limit_in_bytes", 0,
         false},
        {"0::/", ": >memory.max", 0, false},
        {"", CONTAINER, 0, false},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        given(cases[i].membership, cases[i].script);
        assert_int_equal(cgroup_memory_limit(), cases[i].limit);
        assert_false(oom_guard_start(0));
        assert_int_equal(oom_guard_start(95), cases[i].kills_all);
        oom_guard_stop();
    }
}

static void expect_buffers(const char *script, const char *set, int64_t contexts, int64_t records)
{
    given("0::/", script);
    struct config *cfg CLEANUP(config_drop) = NULL;
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    const struct config_source source = {.sets = &set, .n_sets = set != NULL};
    assert_true(config_load(&source, &cfg, &errors));
    assert_int_equal(cfg->pool.max_context_bytes, contexts * MIB);
    assert_int_equal(cfg->ingest.max_bytes, records * MIB);
}

static void only_default_buffers_follow_the_limit(void **state)
{
    (void)state;
    expect_buffers("echo max >memory.max", NULL, 256, 64);
    expect_buffers("echo $((8 << 30)) >memory.max", NULL, 256, 64);
    expect_buffers("echo $((1 << 30)) >memory.max", NULL, 64, 16);
    expect_buffers("echo 4096 >memory.max", NULL, 16, 4);
    expect_buffers("echo 4096 >memory.max", "pool.max_context_bytes=268435456", 256, 4);
    expect_buffers("echo 4096 >memory.max", "ingest.max_bytes=67108864", 16, 64);
}

/* Starts a child whose own child holds `bytes`. Both end when `*ret_life` is closed. */
static pid_t start_holder(int64_t bytes, int *ret_life)
{
    int ready[2], life[2];
    char byte = 0;
    assert_int_equal(pipe(ready), 0);
    assert_int_equal(pipe(life), 0);
    pid_t child = fork();
    if (child == 0) {
        close(life[1]);
        if (fork() == 0) {
            CHECK(mmap(NULL, (size_t)bytes, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0) != MAP_FAILED);
            CHECK(write(ready[1], &byte, 1) == 1);
        }
        _exit((int)read(life[0], &byte, 1));
    }
    assert_int_equal(read(ready[0], &byte, 1), 1);
    close(ready[0]);
    close(ready[1]);
    close(life[0]);
    *ret_life = life[1];
    return child;
}

static void check_with(const char *script)
{
    given("0::/", script);
    (void)oom_guard_check(95);
}

static void the_largest_child_is_killed_near_the_limit(void **state)
{
    (void)state;
    int lives[2];
    pid_t small = start_holder(MIB, &lives[0]), large = start_holder(32 * MIB, &lives[1]);
    struct pids tree CLEANUP(pids_free) = {0};
    pids_add_tree(&tree, large);
    assert_int_equal(tree.n, 2);

    check_with(CONTAINER "printf '%s\n' 'anon 940000' 'active_anon 940000' 'active_file 20000'"
                         " 'inactive_file 20000' 'slab_reclaimable 20000' >memory.stat");
    assert_false(oom_guard_killed(large));

    const char *full =
        CONTAINER "printf '%s\n' 'active_anon 940000' 'pagetables 10000' >memory.stat";
    size_t bytes = (size_t)process_tree_bytes(large) + 8 * MIB;
    void *own = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                     MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    check_with(full);
    assert_false(oom_guard_killed(large));
    assert_int_equal(munmap(own, bytes), 0);

    check_with(full);
    assert_true(oom_guard_killed(large));
    for (size_t i = 0; i < tree.n; i++)
        while (process_bytes(tree.items[i]) > 0)
            usleep(1000);
    assert_true(process_tree_bytes(small) >= MIB);
    close(lives[0]);
    close(lives[1]);
}

static void pages_that_forked_processes_share_count_once(void **state)
{
    (void)state;
    void *shared = mmap(NULL, 64 * MIB, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    assert_ptr_not_equal(shared, MAP_FAILED);
    int64_t alone = process_bytes(getpid());
    int life;
    (void)start_holder(MIB, &life);
    assert_in_range(process_tree_bytes(getpid()), 64 * MIB, alone + 32 * MIB);
    close(life);
    assert_int_equal(munmap(shared, 64 * MIB), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_smallest_limit_applies),
        cmocka_unit_test(only_default_buffers_follow_the_limit),
        cmocka_unit_test(the_largest_child_is_killed_near_the_limit),
        cmocka_unit_test(pages_that_forked_processes_share_count_once),
    };
    CHECK(mkdtemp(root) != NULL && setenv("HOLDFAST_TEST_ROOT", root, 1) == 0);
    alarm(120);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    CHECK(process_run((const char *const[]){"rm", "-r", root, NULL}, NULL, "/dev/null"));
    return failed;
}
