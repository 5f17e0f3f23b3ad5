// The configuration file's syntax, warnings and limits.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "config/config_int.h"

static struct config *load(struct span file, struct text *errors)
{
    char path[64];
    int fd = memfd_create("config", 0);
    assert_int_equal(write(fd, file.p, file.n), file.n);
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    struct config *cfg = NULL;
    bool loaded = config_load(&(struct config_source){.file = path}, &cfg, errors);
    close(fd);
    return loaded ? cfg : NULL;
}

static void assert_refused(struct span file, const char *words)
{
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    assert_null(load(file, &errors));
    if (strstr(errors.p, words) == NULL || errors.n > 8192)
        fail_msg("expected a short error with \"%s\": %.300s", words, errors.p);
}

static void values_and_warnings(void **state)
{
    (void)state;
    static const struct {
        const char *section, *name, *written, *value, *warning;
    } cases[] = {
        {"pod", "name", "\"east 1\"", "east 1", NULL},
        {"pod", "name", "'a ; b # c' # comment", "a ; b # c", NULL},
        {"pod", "name", "a;b#c ; comment", "a;b#c", NULL},
        {"pod", "name", "a # b", "a # b", "part of the value"},
        {"pod", "name", "\u00A0x", "\u00A0x", "U+00A0 (NO-BREAK SPACE)"},
        {"kafka", "sasl.password", "a\u200B", "a\u200B", "U+200B (ZERO WIDTH SPACE)"},
        {"pod", "development", "True # comment", "True", NULL},
        {"kafka", "linger.ms", "5 # comment", "5", NULL},
        {"kafka", "sasl.password", "5 #6", "5 #6", "part of the value"},
        {"ingest", "group", "\"g\"", "\"g\"", "quotes"},
        {"tool.t", "header.If-Match", "\"v1\"\nurl = 'http://x'", "\"v1\"", "quotes"},
        {"postgres", "dsn", "${DSN}", "${DSN}", "not expanded"},
        {"postgres", "dsn", "host=a\n  port=1", "host=a port=1", NULL},
        {"handler.h", "command", "\"cd a ; ./b\"", "cd a ; ./b", NULL},
        {"handler.h", "command", "cd a ; ./b", "cd a", "ends there"},
        {"handler.h", "command", "\"a b\" \"${C}\"", "\"a b\" \"${C}\"", NULL},
        {"handler.h", "command", "\"a b\"\n  -c", "\"a b\" -c", NULL},
        {"handler.h", "command", "\"$HOME/a b\"", "\"$HOME/a b\"", NULL},
        {"handler.h", "command", "\"/bin/sh\"", "/bin/sh", NULL},
        {"handler.h", "command", "\"/no such/sh\"", "/no such/sh", NULL},
        {"handler.h", "command", "a\n  processes = 2", "a processes = 2", "indentation"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct text file CLEANUP(text_free) = TEXT_EMPTY;
        struct text errors CLEANUP(text_free) = TEXT_EMPTY;
        text_addf(&file, "\xEF\xBB\xBF[%s]\r\n%s = %s\r\n", cases[i].section, cases[i].name,
                  cases[i].written);
        if (strcmp(cases[i].section, "handler.h") == 0)
            text_add_str(&file, "kind = command\r\n");
        struct config *cfg CLEANUP(config_drop) = load(text_span(&file), &errors);
        assert_string_equal(text_span(&errors).p, "");
        assert_string_equal(config_setting(cfg, cases[i].section, cases[i].name)->value,
                            cases[i].value);
        if (cases[i].warning == NULL)
            assert_string_equal(config_warnings(cfg), "");
        else
            assert_non_null(strstr(config_warnings(cfg), cases[i].warning));
    }
}

static void a_state_with_a_space_needs_quotes(void **)
{
    static const char *const options[] = {"state_succeeded", "state_failed", "final_errors"};
    static const char *const cases[][2] = {
        {"a, \"b c\"", "a, \"b c\""},
        {"\"a b\", \"c d\"", "\"a b\", \"c d\""},
        {"\"a b\" ; comment", "\"a b\""},
        {"'a b'", "\"a b\""},
        {"'\"a b\"'", "\"a b\""},
        {"\"a, b\"", "a, b"},
        {"a,\n  b", "a, b"},
        {"a, b c", nullptr},
        {"a\tb", nullptr},
        {"a\n  b", nullptr},
        {"a, \"b, c\"", nullptr},
        {"a, \"", nullptr},
    };
    for (size_t i = 0; i < COUNT_OF(cases) * COUNT_OF(options); i++) {
        const char *option = options[i / COUNT_OF(cases)], *const *c = cases[i % COUNT_OF(cases)];
        struct text file CLEANUP(text_free) = TEXT_EMPTY, errors CLEANUP(text_free) = TEXT_EMPTY;
        text_addf(&file, "[tool.t]\nurl = https://example.com\nstate = /s\n%s = %s", option, c[0]);
        struct config *cfg CLEANUP(config_drop) = load(text_span(&file), &errors);
        if (c[1] == nullptr)
            assert_refused(text_span(&file), "put commas between items");
        else
            assert_string_equal(
                cfg != nullptr ? config_setting(cfg, "tool.t", option)->value : errors.p, c[1]);
    }
}

static void units(void **state)
{
    (void)state;
    static const struct {
        const char *unit, *written;
        int64_t value; // -1: refused
    } cases[] = {
        {"ms", "30s", 30000},    {"ms", "1.1 s", 1100}, {"ms", "1h30m", 5400000},
        {"ms", "2d", 172800000}, {"ms", "250ms", 250},  {"bytes", "64MiB", 67108864},
        {"bytes", "5 kB", 5000}, {"ms", "1.5ms", -1},   {"ms", "1m30", -1},
        {"ms", "1M", -1},        {"ms", "1MiB", -1},    {"", "4s", -1},
        {"ms", "", -1},          {"ms", "-1s", -1},     {"ms", "999999999999999999d", -1},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct option o = {.kind = KIND_INT, .max = INT64_MAX, .unit = cases[i].unit};
        int64_t value = -1;
        const char *reason = NULL;
        assert_int_equal(config_set_value(&o, &value, cases[i].written, arena, &reason),
                         cases[i].value >= 0);
        assert_int_equal(value, cases[i].value);
    }
}

static void long_values_survive_printing(void **state)
{
    (void)state;
    struct text file CLEANUP(text_free) = TEXT_EMPTY;
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&file, "[postgres]\ndsn = \"%0100000d ; x\"\n", 7);
    struct config *first CLEANUP(config_drop) = load(text_span(&file), &errors);
    text_reset(&file);
    config_print_given(first, &file);
    struct config *again CLEANUP(config_drop) = load(text_span(&file), &errors);
    assert_int_equal(strlen(config_setting(again, "postgres", "dsn")->value), 100004);
}

static void encodings(void **state)
{
    (void)state;
    const struct span files[] = {
        SPAN_LIT("\uFEFF; a\u00A0comment\n\uFEFF[pod]\nname = ü\n"),
        SPAN_LIT("\xFF\xFE[\0p\0o\0d\0]\0\n\0n\0a\0m\0e\0=\0\xFC\0"),
    };
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        struct text errors CLEANUP(text_free) = TEXT_EMPTY;
        struct config *cfg CLEANUP(config_drop) = load(files[i], &errors);
        assert_non_null(cfg);
        assert_string_equal(cfg->pod.name, "ü");
        assert_int_equal(strstr(config_warnings(cfg), ":2: ignored a byte-order mark") != NULL,
                         i == 0);
    }
    assert_refused(SPAN_LIT("[pod]\nname = \xFC"), ":2: the file has bytes that are not UTF-8");
    assert_refused(SPAN_LIT("[tool.\xFC]"), ":1: the file has bytes that are not UTF-8");
    assert_refused(SPAN_LIT("\n\n; f\xFCr"), ":3: the file has bytes that are not UTF-8");
}

static void an_invisible_character_is_named(void **)
{
    assert_refused(SPAN_LIT("[pod]\nname\u00A0= a"),
                   ":2: the line contains the invisible character U+00A0 (NO-BREAK SPACE)");
    assert_refused(SPAN_LIT("\u200B[pod]"), "U+200B");
    assert_refused(SPAN_LIT("[tool.pay\u00AD]"), "U+00AD");
    assert_refused(SPAN_LIT("[pod]\n\u3000\n"), "U+3000");
    assert_refused(SPAN_LIT("[pool]\nworkers = 2\u202F"), "U+202F");

    const char *const environment[] = {"HOLDFAST_ADMIN_TOKEN=0123456789abcdef\u200E",
                                       "HOLDFAST_KAFKA_ACKS\u2060=all", nullptr};
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    struct config *cfg = nullptr;
    assert_false(config_load(&(struct config_source){.environment = environment}, &cfg, &errors));
    assert_non_null(strstr(errors.p, "admin.token contains the invisible character U+200E"));
    assert_non_null(strstr(errors.p, "name contains the invisible character U+2060"));
    assert_null(strstr(errors.p, "0123456789"));
}

static void every_secret_file_names_its_problem(void **)
{
    static const struct {
        const char *options, *secret, *words;
        bool refused;
    } cases[] = {
        {"[tool.t]\nurl = https://example.com\ncredential_file", "t-1\u00A0\n", "U+00A0", true},
        {"[tool.t]\nurl = https://example.com\ncredential_file", "\uFEFF\uFEFFt", "U+FEFF", true},
        {"[key.k]\nfile", "\u200BAAAA", "U+200B", true},
        {"[handler.h]\nkind = http\nurl = https://example.com\nsecret_file",
         "0123456789abcdef0123456789abcdef\u00A0", "U+00A0", true},
        {"[tool.t]\nurl = https://example.com\nkey_length = 24\nkey_secret_file",
         "0123456789abcdef0123456789abcdef\u00A0", "U+00A0", false},
        {"[worker.w]\nlisten = tcp://127.0.0.1:1\ntoken_file", "0123456789abcdef\u200B", "U+200B",
         false},
        {"[worker.w]\nlisten = tcp://127.0.0.1:1\ntoken_file", "# f\xFCr\n0123456789abcdef",
         "not UTF-8", true},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct text file CLEANUP(text_free) = TEXT_EMPTY, errors CLEANUP(text_free) = TEXT_EMPTY;
        int fd = memfd_create("secret", 0);
        assert_true(write(fd, cases[i].secret, strlen(cases[i].secret)) > 0);
        text_addf(&file, "%s = /proc/self/fd/%d", cases[i].options, fd);
        struct config *cfg CLEANUP(config_drop) = load(text_span(&file), &errors);
        close(fd);
        const char *said = cfg != nullptr ? config_warnings(cfg) : errors.p;
        if ((cfg == nullptr) != cases[i].refused || strstr(said, cases[i].words) == nullptr)
            fail_msg("%s: %s", file.p, said);
    }
}

static void secret_files(void **state)
{
    (void)state;
    const struct {
        struct span bytes;
        const char *credential; // NULL: refused
    } cases[] = {
        {SPAN_LIT("\xEF\xBB\xBFt-1\r\n"), "t-1"},
        {SPAN_LIT("\xFF\xFEt\0-\0\x31\0\r\0\n\0"), "t-1"},
        {SPAN_LIT("t-\xFC"), NULL},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct text errors CLEANUP(text_free) = TEXT_EMPTY;
        int fd = memfd_create("secret", 0);
        assert_int_equal(write(fd, cases[i].bytes.p, cases[i].bytes.n), cases[i].bytes.n);
        struct span file = span_of(arena_printf(
            arena, "[tool.t]\nurl = https://example.com\ncredential_file = /proc/self/fd/%d", fd));
        struct config *cfg CLEANUP(config_drop) = load(file, &errors);
        if (cases[i].credential != NULL)
            assert_string_equal(config_tool_credential(&cfg->tools[0], arena), cases[i].credential);
        else
            assert_refused(file, "not UTF-8");
        close(fd);
    }
}

static void a_damaged_secret_file_keeps_the_latest_secret(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    int fd = memfd_create("secret", 0);
    assert_int_equal(write(fd, "old", 3), 3);
    struct span file = span_of(arena_printf(
        arena, "[tool.t]\nurl = https://example.com\ncredential_file = /proc/self/fd/%d", fd));
    struct config *cfg CLEANUP(config_drop) = load(file, &errors);
    const char *const steps[][2] = {
        {"new", "new"}, {"\xFC", "new"}, {"", "new"}, {"3rd\u00A0", "new"}, {"3rd", "3rd"}};
    for (size_t i = 0; i < COUNT_OF(steps); i++) {
        assert_int_equal(ftruncate(fd, 0), 0);
        assert_int_equal(pwrite(fd, steps[i][0], strlen(steps[i][0]), 0), strlen(steps[i][0]));
        assert_string_equal(config_tool_credential(&cfg->tools[0], arena), steps[i][1]);
    }
    close(fd);
    assert_string_equal(config_tool_credential(&cfg->tools[0], arena), "3rd");
}

static void limits(void **state)
{
    (void)state;
    struct text file CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&file, "%09000000d", 0);
    assert_refused(text_span(&file), "larger than 8 MiB");
    text_reset(&file);
    for (int i = 0; i <= CONFIG_MAX_NAMES; i++)
        text_addf(&file, "[handler.h%d]\nkind = command\ncommand = true\n", i);
    assert_refused(text_span(&file), "10001 handlers and tools exceed the limit of 10000");
    text_reset(&file);
    for (int i = 0; i < 100000; i++)
        text_add_str(&file, "x\n");
    assert_refused(text_span(&file), "expected [section]");
    assert_refused(SPAN_LIT("[\0p\0"), "UTF-8");
    assert_refused(SPAN_LIT("[pool]\n workers = 2\n queue = 500\n"), "indentation");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_and_warnings),
        cmocka_unit_test(a_state_with_a_space_needs_quotes),
        cmocka_unit_test(units),
        cmocka_unit_test(long_values_survive_printing),
        cmocka_unit_test(encodings),
        cmocka_unit_test(an_invisible_character_is_named),
        cmocka_unit_test(every_secret_file_names_its_problem),
        cmocka_unit_test(secret_files),
        cmocka_unit_test(a_damaged_secret_file_keeps_the_latest_secret),
        cmocka_unit_test(limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
