// Trace settings and sampling. No test here records a span, so nothing is sent.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/log.h"
#include "net/trace/otlp_int.h"

#define PARENT "00-1234567890abcdef1234567890abcdef-fedcba0987654321-"

static void configure(const char *variable, const char *value)
{
    clearenv();
    setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "https://collector.invalid/base/", 1);
    setenv(variable, value, 1);
}

static void settings_that_turn_tracing_off(void **state UNUSED)
{
    static const char *const cases[][2] = {
        {"OTEL_SDK_DISABLED", "TRUE"},
        {"OTEL_TRACES_EXPORTER", "none"},
        {"OTEL_TRACES_EXPORTER", "zipkin"},
        {"OTEL_EXPORTER_OTLP_ENDPOINT", ""},
        {"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "collector.invalid:4318"},
        {"OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char buffer[TRACEPARENT_SIZE];
        configure(cases[i][0], cases[i][1]);
        trace_start("p");
        assert_false(trace_enabled());
        assert_null(trace_root(uuid_v7(), SPAN_NULL, buffer).p);
        assert_string_equal(trace_child(uuid_v7(), SPAN_LIT(PARENT "01"), buffer).p, PARENT "01");
        trace_stop();
    }
}

static void invalid_values_are_ignored(void **state UNUSED)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct otlp_settings s;
    configure("OTEL_EXPORTER_OTLP_HEADERS", "bare,=x,split=a%0D%0Ab, key = YQ== ,");
    setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "5s", 1);
    assert_true(otlp_settings_read("p", arena, &s));
    assert_string_equal(s.url, "https://collector.invalid/base/v1/traces");
    assert_int_equal(s.timeout_ms, 10000);
    assert_int_equal(s.headers.n, 2);
    assert_string_equal(s.headers.v[0].name, "key");
    assert_string_equal(s.headers.v[0].value, "YQ==");
}

static void random_header_lists_yield_single_lines(void **state UNUSED)
{
    static const char alphabet[] = "a0D%=, \n";
    unsigned seed = 1;
    for (int round = 0; round < 5000; round++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct otlp_settings s;
        char list[20] = {0};
        for (size_t i = 0; i + 1 < sizeof list; i++)
            list[i] = alphabet[(size_t)rand_r(&seed) % strlen(alphabet)];
        configure("OTEL_EXPORTER_OTLP_HEADERS", list);
        assert_true(otlp_settings_read("p", arena, &s));
        for (size_t i = 0; i < s.headers.n; i++) {
            assert_null(strpbrk(s.headers.v[i].name, "\r\n"));
            assert_null(strpbrk(s.headers.v[i].value, "\r\n"));
        }
    }
}

// Of 256 runs with evenly spread IDs.
static int count_sampled(const char *sampler, const char *parent)
{
    configure("OTEL_TRACES_SAMPLER", sampler);
    setenv("OTEL_TRACES_SAMPLER_ARG", "0.25", 1);
    trace_start("p");
    int count = 0;
    for (int i = 0; i < 256; i++) {
        char buffer[TRACEPARENT_SIZE];
        struct uuid run_id = uuid_v7();
        run_id.b[9] = (uint8_t)i;
        struct span child = trace_child(run_id, span_of(parent), buffer);
        count += child.p[child.n - 1] == '1';
    }
    trace_stop();
    return count;
}

static void samplers(void **state UNUSED)
{
    assert_int_equal(count_sampled("", NULL), 256);
    assert_int_equal(count_sampled("", PARENT "00"), 0);
    assert_int_equal(count_sampled("always_on", PARENT "00"), 256);
    assert_int_equal(count_sampled("always_off", PARENT "01"), 0);
    assert_int_equal(count_sampled("parentbased_always_off", PARENT "01"), 256);
    assert_int_equal(count_sampled("parentbased_traceidratio", NULL), 64);
}

static void damaged_responses_are_read_within_their_bounds(void **state UNUSED)
{
    // An unknown fixed32 field, then partial_success {error_message: "no", rejected_spans: 300}.
    static const char response[] = "\x15....\x0a\x07\x12\x02no\x08\xac\x02";
    const size_t size = sizeof response - 1;
    assert_int_equal(otlp_rejected_spans((struct span){response, size}), 300);
    unsigned seed = 1;
    for (int round = 0; round < 20000; round++) {
        size_t n = 1 + (size_t)rand_r(&seed) % (size - 1);
        char *cut = malloc(n);
        assert_non_null(cut);
        memcpy(cut, response, n);
        assert_int_equal(otlp_rejected_spans((struct span){cut, n}), 0);
        for (int i = 0; i < 3; i++)
            cut[(size_t)rand_r(&seed) % n] = (char)rand_r(&seed);
        assert_true(otlp_rejected_spans((struct span){cut, n}) <= INT64_MAX);
        free(cut);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(settings_that_turn_tracing_off),
        cmocka_unit_test(invalid_values_are_ignored),
        cmocka_unit_test(random_header_lists_yield_single_lines),
        cmocka_unit_test(samplers),
        cmocka_unit_test(damaged_responses_are_read_within_their_bounds),
    };
    log_set_level(LOG_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
