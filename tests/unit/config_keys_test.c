/* config: keys by reference and masks; a key is never in what is printed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "config/config.h"
#include "config/config_int.h"

#define HEX "00112233445566778899aabbccddeeff00112233445566778899AABBCCDDEEFF"
#define BASE64 "ABEiM0RVZneImaq7zN3u/wARIjNEVWZ3iJmqu8zd7v8="
#define OTHER "//////////////////////////////////////////8="

static char folder[] = "/tmp/holdfast-keys-XXXXXX";

static const char *in_folder(struct arena *arena, const char *name)
{
    return arena_printf(arena, "%s/%s", folder, name);
}

static void write_file(const char *path, const char *text)
{
    FILE *out = fopen(path, "w");
    assert_non_null(out);
    assert_true(fputs(text, out) >= 0);
    fclose(out);
}

static struct config *load(struct arena *arena, const char *text, struct text *errors)
{
    static const char *const environment[] = {"K_BASE64=" BASE64, "K_OTHER=" OTHER, "K_SHORT=AAAA",
                                              NULL};
    const char *path = in_folder(arena, "conf");
    write_file(path, text);
    struct config_source source = {path, NULL, 0, environment};
    struct config *cfg = NULL;
    if (!config_load(&source, &cfg, errors))
        return NULL;
    return cfg;
}

static void keys_are_read_where_they_lie(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text errors CLEANUP(text_free) = TEXT_EMPTY, printed CLEANUP(text_free) = TEXT_EMPTY;
    const char *file = in_folder(arena, "k1");
    write_file(file, "\uFEFF" HEX " \r\n\t\r\n");
    struct config *cfg CLEANUP(config_drop) = load(
        arena,
        arena_printf(arena,
                     "[key.k1]\nfile = %s\n[key.k2]\nenv = K_OTHER\n[encryption]\nwrite_key = k2\n",
                     file),
        &errors);
    if (cfg == NULL)
        fail_msg("%s", errors.p);
    static const unsigned char want[] = {0x00, 0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0x77};
    assert_memory_equal(config_key(cfg, "k1")->bytes, want, sizeof(want));
    assert_int_equal(config_key(cfg, "k2")->bytes[0], 0xff);
    assert_null(config_key(cfg, "k3"));
    config_print(cfg, &printed);
    assert_non_null(strstr(printed.p, "env = K_OTHER"));
    assert_null(strstr(printed.p, OTHER));
    assert_null(strstr(printed.p, HEX));
}

static void no_program_inherits_a_key(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    static const char conf[] = "[key.k2]\nenv = K_OTHER\n[handler.h]\nkind = exec\ncommand = true\nenv = %s\n";
    struct config *cfg CLEANUP(config_drop) =
        load(arena, arena_printf(arena, conf, "K_OTHERS, A_1"), &errors);
    assert_non_null(cfg);
    assert_null(load(arena, arena_printf(arena, conf, "A,K_OTHER"), &errors));
    assert_non_null(strstr(errors.p, "handler.h.env: K_OTHER holds an encryption key"));
    assert_null(load(arena, arena_printf(arena, conf, "A=B"), &errors));
    assert_non_null(strstr(errors.p, "\"A=B\" is not a valid"));
}

static void hexadecimal_and_base64_are_the_same_key(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    const char *file = in_folder(arena, "k1");
    write_file(file, HEX);
    assert_null(load(arena,
                     arena_printf(arena, "[key.a]\nfile = %s\n[key.b]\nenv = K_BASE64\n", file),
                     &errors));
    assert_non_null(strstr(errors.p, "key.b is the same key as key.a"));
    assert_null(strstr(errors.p, BASE64));
}

static void base64_variants(void **state)
{
    (void)state;
    static const struct {
        const char *end;
        bool valid;
    } cases[] = {{"+/8=", true},  {"-_8", true},    {"+/9=", false}, {"+=8=", false},
                 {"+ 8=", false}, {"+/8==", false}, {"+/8A", false}, {"+!8=", false}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct text errors CLEANUP(text_free) = TEXT_EMPTY;
        const char *file = in_folder(arena, "k1");
        write_file(file, arena_printf(arena, "%.40s%s", BASE64, cases[i].end));
        struct config *cfg CLEANUP(config_drop) =
            load(arena, arena_printf(arena, "[key.a]\nfile = %s\n", file), &errors);
        assert_int_equal(cfg != NULL, cases[i].valid);
        if (cfg != NULL)
            assert_memory_equal(config_key(cfg, "a")->bytes + 29, "\xdd\xfb\xff", 3);
    }
}

static void what_is_no_key_is_refused_by_its_line(void **state)
{
    (void)state;
    static const struct {
        const char *text, *want;
    } cases[] = {
        {"[key.a]\nenv = K_SHORT\n", ":2: key.a: the key must be 32 bytes"},
        {"[key.a]\nenv = NOT_THERE\n",
         ":2: key.a: the environment variable named by env is not set"},
        {"[key.a]\nfile = /nowhere/k\n",
         ":2: key.a: cannot read the key file: No such file"},
        {"[key.a]\nenv = K_BASE64\nfile = /nowhere/k\n", "key.a: set exactly one of env and file"},
        {"[key.a]\nenv =\n", "key.a: set exactly one of env and file"},
        {"[encryption]\nwrite_key = a\n", ":2: encryption.write_key: there is no [key.a]"},
        {"[key.a]\nvalue = " BASE64 "\n", ":2: there is no option key.a.value"},
        {"[key.a]\nenv = " BASE64 "\n", "is not set"},
        {"[key.a.b]\nenv = K_BASE64\n", "the name must be 1 to 40 letters"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct text errors CLEANUP(text_free) = TEXT_EMPTY;
        assert_null(load(arena, cases[i].text, &errors));
        if (strstr(errors.p, cases[i].want) == NULL)
            fail_msg("%s\nwithout: %s", errors.p, cases[i].want);
        assert_null(strstr(errors.p, "ABEiM0RV"));
        assert_null(strstr(errors.p, "K_SHORT=AAAA"));
    }
}

static void masks_are_lists_of_pointers(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    struct config *cfg CLEANUP(config_drop) =
        load(arena,
             "[privacy]\nmask = /a/b ,/c~1d,,/*\n[tool.t]\nurl = http://h/\nmask = "
             "/x\n[handler.h]\nkind = exec\ncommand = c\nmask = /y\n",
             &errors);
    if (cfg == NULL)
        fail_msg("%s", errors.p);
    assert_int_equal(cfg->privacy.masks.n, 3);
    assert_string_equal(cfg->privacy.masks.pointers[0], "/a/b");
    assert_string_equal(cfg->privacy.masks.pointers[1], "/c~1d");
    assert_string_equal(cfg->privacy.masks.pointers[2], "/*");
    assert_string_equal(cfg->tools[0].masks.pointers[0], "/x");
    assert_string_equal(config_handler(cfg, "h")->masks.pointers[0], "/y");
}

static void a_bad_pointer_is_refused_by_its_line(void **state)
{
    (void)state;
    static const struct {
        const char *text, *want;
    } cases[] = {
        {"[privacy]\nmask = /ok, card\n",
         ":2: privacy.mask: \"card\": a JSON pointer must begin with /"},
        {"[tool.t]\nurl = http://h/\nmask = /a~2\n",
         ":3: tool.t.mask: \"/a~2\": write ~ as ~0"},
        {"[handler.h]\nkind = exec\ncommand = c\nmask = /a~\n", ":4: handler.h.mask: \"/a~\""},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct text errors CLEANUP(text_free) = TEXT_EMPTY;
        assert_null(load(arena, cases[i].text, &errors));
        if (strstr(errors.p, cases[i].want) == NULL)
            fail_msg("%s\nwithout: %s", errors.p, cases[i].want);
    }
}

static int make_folder(void **state)
{
    (void)state;
    return mkdtemp(folder) == NULL;
}

static int drop_folder(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    unlink(in_folder(arena, "conf"));
    unlink(in_folder(arena, "k1"));
    return rmdir(folder);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_are_read_where_they_lie),
        cmocka_unit_test(no_program_inherits_a_key),
        cmocka_unit_test(base64_variants),
        cmocka_unit_test(hexadecimal_and_base64_are_the_same_key),
        cmocka_unit_test(what_is_no_key_is_refused_by_its_line),
        cmocka_unit_test(masks_are_lists_of_pointers),
        cmocka_unit_test(a_bad_pointer_is_refused_by_its_line),
    };
    return cmocka_run_group_tests(tests, make_folder, drop_folder);
}
