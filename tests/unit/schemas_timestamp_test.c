#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "schemas/codec/timestamp.h"

static void every_form_gives_the_same_instant(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t us;
    } rows[] = {
        {"2030-01-02T10:30+0100", 0},
        {"20300102T093000Z", 0},
        {"2030-01-02T09:30:00,25Z", 250000},
        {"2030-01-02 09:30:00.123456+00", 123456},
        {"2030-01-02 06:00:00-0330", 0},
        {"2030-01-02 09:30:00 UTC", 0},
        {"2030-01-02 10:30:00.000001 +0100 CET m=+0.25", 1},
        {"2030-01-02 06:30:00 -0300 -03", 0},
        {"2030-01-02T10:30+01:00[Europe/Paris]", 0},
        {"Wed Jan  2 09:30:00 UTC 2030", 0},
        {"Wed Jan 02 2030 10:30:00 GMT+0100 (Central European Standard Time)", 0},
        {"Wed, 02 Jan 2030 09:30:00 GMT", 0},
        {"1893576600.123456789", 123456},
        {"1893576600123", 123000},
        {"1.8935766005E9", 500000},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        int64_t us = 0;
        const char *problem = timestamp_parse(span_of(rows[i].text), &us);
        if (problem != NULL)
            fail_msg("%s %s", rows[i].text, problem);
        assert_int_equal(us, INT64_C(1893576600000000) + rows[i].us);
    }
}

static void ambiguous_times_are_refused_with_the_cause(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"2030-01-02T09:30:00.123456", "no time zone"},
        {"2030-01-02", "no time zone"},
        {"Wed Jan 02 09:30:00 CST 2030", "ambiguous"},
        {"3600", "not a duration"},
        {"20300102093000", "Unix time"},
        {"-1893576600", "Unix time"},
        {"30-01-02 09:30:00Z", "not a valid"},
        {"01/02/2030 09:30:00Z", "not a valid"},
        {"2030-02-30 09:30:00+00", "not a valid"},
        {"2030-01-02T09:30.5Z", "not a valid"},
        {"2030-01-02 09:30:00+00 BC", "not a valid"},
        {"2030-01-02 09:30:00+100", "not a valid"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        int64_t us = 0;
        const char *problem = timestamp_parse(span_of(rows[i][0]), &us);
        if (problem == NULL || strstr(problem, rows[i][1]) == NULL)
            fail_msg("%s %s", rows[i][0], problem != NULL ? problem : "was accepted");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_form_gives_the_same_instant),
        cmocka_unit_test(ambiguous_times_are_refused_with_the_cause),
    };
    return cmocka_run_group_tests_name("timestamps", tests, NULL, NULL);
}
