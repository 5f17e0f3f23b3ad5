// The writer, its script and the reader, on a real Redis.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/child.h"
#include "base/clock.h"
#include "base/process.h"
#include "fence/prefilter.h"
#include "fence/streams/erase.h"
#include "fence/streams/reader.h"
#include "fence/streams/writer.h"
#include "tests/lib/shell.h"

#define LIMIT_US (60 * CLOCK_SECOND)

static char dir[] = "/tmp/holdfast-streams-test-XXXXXX";
static struct child server = {0, 0, -1, -1, -1};
static struct config *cfg;
static struct stream_position position;
static struct text seen;
static struct stream_position positions[8]; // after each of the first events of news()
static size_t n_events;

static bool redis_does(const char *command)
{
    char reply[64];
    return redis_ask(cfg, (const char *[]){command, NULL}, reply, sizeof reply) && *reply != '-';
}

static int start_server(void **state)
{
    (void)state;
    assert_non_null(mkdtemp(dir));
    struct text t CLEANUP(text_free) = TEXT_EMPTY, errors CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&t, "redis.url=unix://%s/redis.sock", dir);
    const char *sets[] = {t.p, "stream.run_bytes=4096"};
    assert_true(config_load(&(struct config_source){.sets = sets, .n_sets = 2}, &cfg, &errors));
    text_reset(&t);
    text_addf(&t,
              "exec redis-server --port 0 --unixsocket %s/redis.sock --save '' --hz 500 --dir %s "
              "--logfile log",
              dir, dir);
    assert_true(child_spawn_shell(t.p, &server));
    for (int64_t deadline_us = clock_deadline_us(LIMIT_US); !redis_does("PING");)
        assert_true(clock_mono_us() < deadline_us);
    return 0;
}

static int stop_server(void **state)
{
    (void)state;
    child_end(&server, LIMIT_US);
    config_free(cfg);
    text_free(&seen);
    return process_run((const char *const[]){"rm", "-rf", dir, NULL}, NULL, "/dev/null") ? 0 : 1;
}

static int begin(void **state)
{
    (void)state;
    position = (struct stream_position){.run_id = uuid_v7()};
    return stream_writer_start(cfg) ? 0 : 1;
}

static int end(void **state)
{
    (void)state;
    stream_writer_stop();
    return 0;
}

// A chunk's value is its epoch, attempt and index as digits.
static void put(enum stream_op op, int epoch, int finished, const char *step, int attempt,
                int index)
{
    char data[40];
    (void)snprintf(data, sizeof data, "%d%d%d", epoch, attempt, index);
    stream_append(&(struct stream_record){op, position.run_id, epoch, finished, span_of(step),
                                          attempt, index,
                                          span_of(op == STREAM_DONE ? "idle" : data)});
}

static void note(void *opaque, const struct stream_event *e)
{
    (void)opaque;
    if (n_events < COUNT_OF(positions))
        positions[n_events++] = position;
    bool is_chunk = strcmp(e->type, "chunk") == 0;
    text_addf(&seen, "%s%s%.*s%.*s", seen.n > 0 ? " " : "", is_chunk ? "" : e->type,
              SPAN_ARG(e->step), SPAN_ARG(is_chunk ? e->data : SPAN_NULL));
}

// Returns the new events, once all records are in Redis. Each call is a new connection.
static const char *news(void)
{
    stream_writer_stop();
    assert_true(stream_writer_start(cfg));
    char text[STREAM_POSITION_SIZE];
    assert_true(stream_position_parse(span_of(stream_position_format(&position, text)), &position));
    text_reset(&seen);
    n_events = 0;
    struct stream_reader *r = stream_reader_new(cfg, &position, false, note, NULL);
    for (int64_t deadline_us = clock_deadline_us(LIMIT_US); stream_read(r, 1) != STREAM_CAUGHT_UP;)
        assert_true(clock_mono_us() < deadline_us);
    stream_reader_free(r);
    return text_span(&seen).p;
}

static void a_stale_epoch_writes_nothing_after_the_reset(void **state)
{
    (void)state;
    put(STREAM_CHUNK, 1, 0, "A", 1, 0);
    put(STREAM_TAKEOVER, 2, 0, "", 0, 0);
    put(STREAM_CHUNK, 1, 0, "A", 1, 1);
    put(STREAM_CHUNK, 1, 0, "B", 2, 0);
    put(STREAM_CHUNK, 2, 0, "A", 1, 0);
    assert_string_equal(news(), "A110 resetA A210");
    assert_true(redis_does("FLUSHALL"));
    put(STREAM_CHUNK, 1, 0, "A", 1, 2);
    assert_string_equal(news(), "gap");
}

static void a_takeover_fences_an_owner_that_has_not_written_yet(void **state)
{
    (void)state;
    put(STREAM_TAKEOVER, 2, 0, "", 0, 0);
    put(STREAM_CHUNK, 1, 0, "A", 1, 0);
    assert_string_equal(news(), "");
}

static void only_steps_whose_end_was_not_committed_are_reset(void **state)
{
    (void)state;
    put(STREAM_CHUNK, 1, 0, "A", 1, 0);
    put(STREAM_DONE, 1, 0, "A", 1, 1);
    put(STREAM_CHUNK, 1, 1, "B", 2, 0);
    put(STREAM_DONE, 1, 1, "B", 2, 1);
    put(STREAM_RESUME, 2, 1, "", 0, 0);
    assert_string_equal(news(), "A110 B120 resetB");
    assert_int_equal(position.finished, 1);
}

static void a_batch_that_is_sent_twice_changes_nothing(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        put(STREAM_CHUNK, 1, 0, "A", 1, 0);
        put(STREAM_RESET, 1, 0, "A", 2, 0);
        put(STREAM_CHUNK, 1, 0, "A", 3, 0);
        put(STREAM_DONE, 1, 0, "A", 3, 1);
    }
    assert_string_equal(news(), "A110 resetA A130");
}

static void an_expired_stream_is_a_gap_only_for_a_reader_that_missed_something(void **state)
{
    (void)state;
    put(STREAM_CHUNK, 1, 0, "A", 1, 0);
    put(STREAM_DONE, 1, 0, "A", 1, 1);
    assert_string_equal(news(), "A110");
    assert_true(redis_does("FLUSHALL"));
    put(STREAM_CHUNK, 2, 1, "B", 1, 0);
    assert_string_equal(news(), "B210");
    position = (struct stream_position){.run_id = position.run_id};
    assert_string_equal(news(), "gap B210");
}

static void a_trimmed_stream_begins_with_a_gap(void **state)
{
    (void)state;
    for (int i = 0; i < 2000; i++)
        put(STREAM_CHUNK, 1, 0, "A", 1, i);
    assert_memory_equal(news(), "gap A11", 7);
    assert_in_range(seen.n, 50 * strlen(" A111999"), 4096 * 8 / 7);
    assert_string_equal(seen.p + seen.n - strlen("A111999"), "A111999");
}

// For each subset of the records of a retried step and its successor, the reader either has all of
// the final text, or a gap. Its count of finished steps must reveal a loss at the very end.
static void no_dropped_record_goes_unnoticed(void **state)
{
    (void)state;
    static const struct {
        enum stream_op op;
        int finished;
        const char *step;
        int attempt, index;
    } records[] = {{STREAM_CHUNK, 0, "A", 1, 0}, {STREAM_RESET, 0, "A", 2, 0},
                   {STREAM_CHUNK, 0, "A", 3, 0}, {STREAM_CHUNK, 0, "A", 3, 1},
                   {STREAM_DONE, 0, "A", 3, 2},  {STREAM_CHUNK, 1, "B", 4, 0},
                   {STREAM_DONE, 1, "B", 4, 1}};
    for (unsigned kept = 0; kept < 1U << COUNT_OF(records); kept++) {
        position = (struct stream_position){.run_id = uuid_v7()};
        for (size_t i = 0; i < COUNT_OF(records); i++)
            if (kept >> i & 1U)
                put(records[i].op, 1, records[i].finished, records[i].step, records[i].attempt,
                    records[i].index);
        const char *events = news();
        bool told = strstr(events, "gap") != NULL || position.finished < 2;
        assert_int_equal(told, kept >> 2 != 0x1f);
        if (!told)
            assert_string_equal(events,
                                kept & 1U ? "A110 resetA A130 A131 B140" : "A130 A131 B140");
    }
}

static void a_mutated_position_is_refused_or_means_what_it_says(void **state)
{
    (void)state;
    position = (struct stream_position){position.run_id, {1798000000000, 3}, {0, 0}, 12, 7, 1, 2};
    unsigned seed = 1, accepted = 0;
    for (int i = 0; i < 20000; i++) {
        char text[STREAM_POSITION_SIZE] = {0}, again[STREAM_POSITION_SIZE];
        size_t n = strlen(stream_position_format(&position, text));
        if (i % 2 == 0)
            memset(text + n, '9', 30);
        n += i % 3 == 0 ? (size_t)rand_r(&seed) % 30 : 0;
        n -= i % 5 == 0 ? (size_t)rand_r(&seed) % n : 0;
        text[(size_t)rand_r(&seed) % n] = "09.-a \n"[rand_r(&seed) % 8];
        char *exact = memcpy(test_malloc(n), text, n);
        struct stream_position parsed;
        if (stream_position_parse((struct span){exact, n}, &parsed)) {
            assert_true(
                span_eq_text((struct span){exact, n}, stream_position_format(&parsed, again)));
            accepted++;
        }
        test_free(exact);
    }
    assert_in_range(accepted, 1000, 10000);
}

static void a_reader_resumes_inside_an_entry(void **state)
{
    (void)state;
    static const char all[] = "A110 A111 A112 A113";
    struct stream_position inside = {0}, after[4];
    for (int64_t deadline_us = clock_deadline_us(LIMIT_US); inside.unread == 0;) {
        assert_true(clock_mono_us() < deadline_us);
        position = (struct stream_position){.run_id = uuid_v7()};
        for (int i = 0; i < 4;
             i++) // they share an entry unless the writer is faster than this loop
            put(STREAM_CHUNK, 1, 0, "A", 1, i);
        assert_string_equal(news(), all);
        inside = positions[2];
    }
    memcpy(after, positions, sizeof after);
    for (size_t i = 0; i < COUNT_OF(after); i++) {
        position = after[i];
        assert_string_equal(news(), i < 3 ? all + (i + 1) * strlen("A110 ") : "");
    }
    position = inside;
    assert_true(redis_does("FLUSHALL"));
    put(STREAM_CHUNK, 1, 0, "B", 2, 0);
    assert_string_equal(news(), "gap B120");
}

static void many_runs_keep_their_own_chunks_in_order(void **state)
{
    (void)state;
    struct uuid runs[50];
    struct text expected CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t k = 0; k < COUNT_OF(runs); k++)
        runs[k] = uuid_v7();
    for (int i = 0; i < 20; i++) {
        text_addf(&expected, "%sA11%d B12%d", i > 0 ? " " : "", i, i);
        for (size_t k = 0; k < 2 * COUNT_OF(runs); k++) {
            position.run_id = runs[k / 2];
            put(STREAM_CHUNK, 1, 0, k % 2 == 0 ? "A" : "B", 1 + (int)(k % 2), i);
        }
    }
    for (size_t k = 0; k < COUNT_OF(runs); k++) {
        position = (struct stream_position){.run_id = runs[k]};
        assert_string_equal(news(), expected.p);
    }
}

static void closing_an_epoch_reveals_the_loss_of_any_chunk(void **state)
{
    (void)state;
    for (unsigned kept = 0; kept < 16; kept++) {
        position = (struct stream_position){.run_id = uuid_v7()};
        for (int i = 0; i < 4; i++)
            if (kept >> i & 1U)
                put(STREAM_CHUNK, 1, 0, i % 2 == 0 ? "A" : "B", 1 + i % 2, i / 2);
        put(STREAM_CLOSE, 1, 0, "", 0, 4);
        assert_int_equal(strstr(news(), "gap") != NULL, kept != 15);
        assert_int_equal(position.phase, STREAM_CLOSED);
    }
}

static void an_erased_run_leaves_nothing_and_takes_no_late_records(void **state)
{
    (void)state;
    assert_true(redis_does("FLUSHALL"));
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *runs = json_new_array(b);
    char text[UUID_TEXT_SIZE];
    for (int i = 0; i < 600; i++) { // more than one batch
        position = (struct stream_position){.run_id = uuid_v7()};
        put(STREAM_CHUNK, 1, 0, "A", 1, 0);
        json_push(b, runs,
                  json_new_text(b, arena_dup(arena, span_of(uuid_format(position.run_id, text)))));
    }
    assert_string_equal(news(), "A110");
    assert_true(stream_erase(cfg, json_seal(b, runs), true));
    put(STREAM_CHUNK, 1, 0, "A", 1, 1);
    position = (struct stream_position){.run_id = position.run_id};
    assert_string_equal(news(), "");
    const char *left = "return #redis.call('KEYS', '*chunks[:]*') .. ' ' .. redis.call('HGET', "
                       "ARGV[1] .. 'chunks-sizes', '')";
    assert_true(redis_ask(cfg, (const char *[]){"EVAL", left, "0", cfg->redis.prefix, NULL}, text,
                          sizeof text));
    assert_string_equal(text, "0 0");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_stale_epoch_writes_nothing_after_the_reset),
        TEST(a_takeover_fences_an_owner_that_has_not_written_yet),
        TEST(only_steps_whose_end_was_not_committed_are_reset),
        TEST(a_batch_that_is_sent_twice_changes_nothing),
        TEST(an_expired_stream_is_a_gap_only_for_a_reader_that_missed_something),
        TEST(a_trimmed_stream_begins_with_a_gap),
        TEST(no_dropped_record_goes_unnoticed),
        TEST(a_reader_resumes_inside_an_entry),
        TEST(many_runs_keep_their_own_chunks_in_order),
        TEST(closing_an_epoch_reveals_the_loss_of_any_chunk),
        TEST(an_erased_run_leaves_nothing_and_takes_no_late_records),
        TEST(a_mutated_position_is_refused_or_means_what_it_says),
    };
    return cmocka_run_group_tests(tests, start_server, stop_server);
}
