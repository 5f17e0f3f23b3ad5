#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/line_stream.h"

static void lines_survive_any_fragmentation(void **state)
{
    (void)state;
    unsigned seed = 1;
    int fds[2];
    assert_int_equal(pipe2(fds, O_NONBLOCK), 0);
    struct text sent CLEANUP(text_free) = TEXT_EMPTY;
    struct text received CLEANUP(text_free) = TEXT_EMPTY;
    struct line_stream s CLEANUP(line_stream_free) = {0};
    for (int i = 0; i < 300; i++)
        text_addf(&sent, "%*d\n\n", rand_r(&seed) % (i % 50 == 0 ? 200000 : 90), i);
    text_add_str(&sent, "rest");
    for (size_t written = 0; written < sent.n;) {
        size_t end = written + (size_t)rand_r(&seed) % ((size_t)2 << rand_r(&seed) % 18);
        struct span part = {sent.p, end < sent.n ? end : sent.n};
        assert_true(stream_write(fds[1], part, &written) != STREAM_CLOSED);
        assert_true(line_stream_read(&s, fds[0], SIZE_MAX));
        for (struct span line; line_stream_next(&s, &line);)
            text_addf(&received, "%.*s\n", (int)line.n, line.p);
    }
    close(fds[1]);
    assert_false(line_stream_read(&s, fds[0], SIZE_MAX));
    assert_int_equal(line_stream_pending(&s).n, 4);
    text_add_span(&received, line_stream_pending(&s));
    assert_string_equal(received.p, sent.p);
    close(fds[0]);
}

static void endless_input_stops_at_the_limit(void **state)
{
    (void)state;
    int fd = open("/dev/zero", O_RDONLY);
    struct line_stream s CLEANUP(line_stream_free) = {0};
    assert_true(line_stream_read(&s, fd, 100000));
    assert_in_range(line_stream_pending(&s).n, 100001, 100000 + 65536);
    close(fd);
}

static void a_full_pipe_differs_from_a_closed_one(void **state)
{
    (void)state;
    int fds[2];
    size_t written = 0;
    struct text data CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&data, "%*s", 4 << 20, "");
    (void)signal(SIGPIPE, SIG_IGN);
    assert_int_equal(pipe2(fds, O_NONBLOCK), 0);
    assert_true(stream_flush(fds[1], &data, &written) == STREAM_FULL);
    close(fds[0]);
    assert_true(stream_flush(fds[1], &data, &written) == STREAM_CLOSED);
    assert_in_range(written, 1, data.n - 1);
    close(fds[1]);
}

static void a_lagging_reader_gets_every_byte_from_a_bounded_buffer(void **state)
{
    (void)state;
    enum { CHUNK = 4096, LAG = 300, CHUNKS = 3000 };
    struct text data CLEANUP(text_free) = TEXT_EMPTY;
    unsigned char chunk[CHUNK], got[CHUNK];
    size_t written = 0;
    int ends[2];
    assert_int_equal(pipe2(ends, O_NONBLOCK), 0);
    for (int i = 0; i < CHUNKS; i++) {
        text_add(&data, memset(chunk, i % 251, CHUNK), CHUNK);
        assert_true(stream_flush(ends[1], &data, &written) != STREAM_CLOSED);
        assert_true(data.n <= 2 * LAG * CHUNK);
        if (i >= LAG) {
            assert_int_equal(read(ends[0], got, CHUNK), CHUNK);
            assert_memory_equal(got, memset(chunk, (i - LAG) % 251, CHUNK), CHUNK);
        }
    }
    close(ends[0]);
    close(ends[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lagging_reader_gets_every_byte_from_a_bounded_buffer),
        cmocka_unit_test(lines_survive_any_fragmentation),
        cmocka_unit_test(endless_input_stops_at_the_limit),
        cmocka_unit_test(a_full_pipe_differs_from_a_closed_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
