/* A spool returns its bytes whether they went to memory, to a file, or to a disk that was full. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmocka.h>

#include "net/spool.h"

static struct text sample;
static struct spool ballast;

static int fill_memory(UNUSED void **state)
{
    for (int i = 0; sample.n < 1 << 20; i++)
        text_addf(&sample, "secret %d,", i);
    while (ballast.n < SPOOL_MEMORY_BYTES)
        spool_add(&ballast, (struct span){sample.p, 1 << 20});
    return ballast.file != NULL;
}

static void add_in_pieces(struct spool *s, unsigned seed)
{
    while (s->n < sample.n) {
        size_t most = (size_t)2 << rand_r(&seed) % 19, n = (size_t)rand_r(&seed) % most;
        spool_add(s, (struct span){sample.p + s->n, n < sample.n - s->n ? n : sample.n - s->n});
        if (seed % 16 == 0 && s->n < sample.n / 2)
            assert_true(span_eq(spool_load(s), (struct span){sample.p, s->n}));
    }
}

static void a_file_has_the_bytes_encrypted(UNUSED void **state)
{
    for (unsigned seed = 1; seed <= 30; seed++) {
        struct spool s CLEANUP(spool_free) = {0};
        char stored[4096];
        int fd = dup(2); /* the next free descriptor */
        close(fd);
        add_in_pieces(&s, seed);
        assert_true(s.tail.n < 65536);
        assert_int_equal(pread(fd, stored, sizeof(stored), 0), sizeof(stored));
        assert_null(memmem(stored, sizeof(stored), "secret", 6));
        assert_true(span_eq(spool_load(&s), text_span(&sample)));
    }
}

static void a_full_disk_loses_nothing(UNUSED void **state)
{
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    (void)signal(SIGXFSZ, SIG_IGN);
    for (unsigned seed = 0; seed < 9; seed++) {
        struct spool s CLEANUP(spool_free) = {0};
        (void)setrlimit(RLIMIT_FSIZE, &(struct rlimit){(rlim_t)seed * 100003, before.rlim_max});
        add_in_pieces(&s, seed);
        (void)setrlimit(RLIMIT_FSIZE, &before);
        assert_true(s.stays);
        assert_true(span_eq(spool_load(&s), text_span(&sample)));
    }
}

static void a_missing_directory_loses_nothing(UNUSED void **state)
{
    struct spool s CLEANUP(spool_free) = {0};
    assert_int_equal(setenv("TMPDIR", "/dev/null/missing", 1), 0);
    add_in_pieces(&s, 1);
    assert_true(s.stays);
    assert_true(span_eq(spool_load(&s), text_span(&sample)));
}

static void freed_memory_is_used_again(UNUSED void **state)
{
    struct spool s CLEANUP(spool_free) = {0};
    spool_free(&ballast);
    add_in_pieces(&s, 1);
    assert_false(s.stays);
    assert_int_equal(s.tail.n, sample.n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_file_has_the_bytes_encrypted),
        cmocka_unit_test(a_full_disk_loses_nothing),
        cmocka_unit_test(a_missing_directory_loses_nothing),
        cmocka_unit_test(freed_memory_is_used_again),
    };
    return cmocka_run_group_tests(tests, fill_memory, NULL);
}
