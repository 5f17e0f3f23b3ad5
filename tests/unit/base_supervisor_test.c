/* The supervisor with real shell processes, driven from the test's thread. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/clock.h"
#include "base/supervisor.h"

#define LIMIT_US (60 * CLOCK_SECOND)

static struct supervisor supervisor;
static struct supervised process;
static struct text events; /* the callbacks so far */

static void on_output(struct supervised *c, struct span line)
{
    text_addf(&events, "%.*s;", SPAN_ARG(line));
    if (span_eq_text(line, "pause"))
        supervised_pause(c, true);
}

static void on_too_long(struct supervised *c)
{
    text_add_str(&events, "too long;");
    supervised_kill(c);
}

static void on_error_line(UNUSED struct supervised *c, struct span line)
{
    text_addf(&events, "error %.*s;", SPAN_ARG(line));
}

static void on_ended(struct supervised *c)
{
    text_addf(&events, "%s %d;", WIFEXITED(c->status) ? "exit" : "signal",
              WIFEXITED(c->status) ? WEXITSTATUS(c->status) : WTERMSIG(c->status));
}

static void start(const char *script)
{
    static const struct supervised_ops ops = {.output = on_output,
                                              .accepts_unterminated = true,
                                              .too_long = on_too_long,
                                              .error_line = on_error_line,
                                              .max_error_line = 100,
                                              .ended = on_ended};
    const char *const argv[] = {"/bin/sh", "-c", script, NULL};
    supervisor_init(&supervisor);
    process = (struct supervised){.supervisor = &supervisor, .ops = &ops, .max_line = 100};
    text_reset(&events);
    assert_true(supervised_start(&process, argv, NULL, -1));
}

static void await(const char *expected)
{
    int64_t deadline_us = clock_deadline_us(LIMIT_US);
    while (events.n < strlen(expected) && clock_mono_us() < deadline_us)
        supervisor_poll(&supervisor, deadline_us);
    assert_string_equal(text_span(&events).p, expected);
}

static void finish(const char *expected)
{
    await(expected);
    assert_true(LIST_EMPTY(&supervisor.processes));
    supervisor_close(&supervisor, 0, 0);
    text_free(&events);
}

static void output_precedes_the_end_even_if_a_descendant_holds_the_pipes(UNUSED void **state)
{
    start("sleep 600 & printf 'one\\ntwo'; printf last >&2; exit 3");
    finish("one;two;error last;exit 3;");
}

static void input_larger_than_the_pipe_is_written_and_closed(UNUSED void **state)
{
    start("wc -c");
    for (int i = 0; i < 100000; i++)
        text_add_str(&process.input, "0123456789");
    process.input_complete = true;
    supervised_flush(&process);
    finish("1000000;exit 0;");
}

static void an_endless_line_is_reported(UNUSED void **state)
{
    start("exec cat /dev/zero");
    finish("too long;signal 9;");
}

static void a_pause_holds_back_lines_and_the_deadline(UNUSED void **state)
{
    start("printf 'pause\\nnext\\n'; exec sleep 600");
    await("pause;");
    process.deadline_us = 0;
    supervisor_poll(&supervisor, 0);
    assert_true(supervised_running(&process));
    await("pause;");
    supervised_pause(&process, false);
    finish("pause;next;signal 9;");
}

static void a_terminated_program_outlives_its_shell_until_the_grace_ends(UNUSED void **state)
{
    start("exec 3<&0; (trap '' TERM; echo ready; read -r l <&3; echo $l; exec sleep 600) & wait");
    await("ready;");
    supervised_terminate(&process, LIMIT_US);
    while (!process.exited)
        supervisor_poll(&supervisor, clock_deadline_us(LIMIT_US));
    text_add_str(&process.input, "alive\n");
    supervised_flush(&process);
    await("ready;alive;");
    supervised_terminate(&process, 0);
    finish("ready;alive;signal 15;");
}

static void ending_reports_the_input_that_was_never_read(UNUSED void **state)
{
    start("read -r line; echo $line; exec sleep 600");
    text_add_str(&process.input, "first\nsecond\n");
    supervised_flush(&process);
    await("first;");
    assert_int_equal(supervised_end(&process, 0, LIMIT_US), strlen("second\n"));
    finish("first;");
}

static void closing_escalates_from_end_of_input_to_sigterm(UNUSED void **state)
{
    start("cat; exit 4");
    supervisor_close(&supervisor, LIMIT_US, LIMIT_US);
    assert_int_equal(WEXITSTATUS(process.status), 4);
    start("exec sleep 600");
    supervisor_close(&supervisor, 0, LIMIT_US);
    assert_int_equal(WTERMSIG(process.status), SIGTERM);
    start("trap '' TERM; echo ready; exec sleep 600");
    await("ready;");
    supervisor_close(&supervisor, 0, CLOCK_MS);
    assert_int_equal(WTERMSIG(process.status), SIGKILL);
    text_free(&events);
}

static void a_flood_of_lines_is_read_in_small_turns(void **state)
{
    (void)state;
    const char *const scripts[] = {"exec yes", "exec yes >&2"};
    for (size_t i = 0; i < COUNT_OF(scripts); i++) {
        start(scripts[i]);
        process.max_line = 2 << 20;
        size_t total = 0;
        for (int turn = 0; turn < 50; turn++) {
            text_reset(&events);
            supervisor_poll(&supervisor, clock_deadline_us(LIMIT_US));
            size_t lines = 0;
            for (size_t at = 0; at < events.n; at++)
                lines += events.p[at] == ';';
            assert_true(lines <= (total == 0 ? 32768U : 1024U));
            total += lines;
        }
        supervisor_close(&supervisor, 0, 0);
        text_free(&events);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_flood_of_lines_is_read_in_small_turns),
        cmocka_unit_test(output_precedes_the_end_even_if_a_descendant_holds_the_pipes),
        cmocka_unit_test(input_larger_than_the_pipe_is_written_and_closed),
        cmocka_unit_test(an_endless_line_is_reported),
        cmocka_unit_test(a_pause_holds_back_lines_and_the_deadline),
        cmocka_unit_test(a_terminated_program_outlives_its_shell_until_the_grace_ends),
        cmocka_unit_test(ending_reports_the_input_that_was_never_read),
        cmocka_unit_test(closing_escalates_from_end_of_input_to_sigterm),
    };
    (void)signal(SIGPIPE, SIG_IGN);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
