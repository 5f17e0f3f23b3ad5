/* Which facts are findings, and which findings are listed as the effects of another. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "admin/installation/findings_int.h"

/* The number of findings that remain of an error since 10:10 and a pile-up since `piled_at`. */
static size_t listed(const char *piled_at)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct findings all = {
        .arena = arena,
        .status = value_with_text(arena, NULL, "now", SPAN_LIT("2030-01-31T10:20:00Z"))};
    findings_add(&all, (struct finding){SEVERITY_ERROR, "failing_runs", "Runs fail.",
                                        .since = "2030-01-31T10:10:30Z", .handler = "order",
                                        .role = ROLE_FAILING});
    findings_add(&all, (struct finding){SEVERITY_NOTE, "piled_up", "Runs pile up.",
                                        .since = piled_at, .handler = "order",
                                        .effect_of = ROLES_DELAYING, .is_trend = true});
    struct json_builder *b = json_builder_new(arena);
    return json_count(json_seal(b, findings_list(&all, b)));
}

static void a_trend_is_no_effect_of_what_came_later(void **state)
{
    (void)state;
    assert_int_equal(listed("2030-01-31T10:12:00Z"), 1);
    assert_int_equal(listed("2030-01-31T10:10:00Z"), 1); /* the interval of the first error */
    assert_int_equal(listed("2030-01-31T10:05:00Z"), 2);
}

static const struct json_value *parsed(struct arena *arena, const char *text)
{
    const struct json_value *value = NULL;
    struct json_error error;
    assert_true(json_parse(span_of(text), NULL, arena, &value, &error));
    return value;
}

static void each_fact_is_one_finding(void **state)
{
    (void)state;
    static const struct {
        const char *status, *facts, *kind, *severity;
    } cases[] = {
        {"{}", "{}", NULL, NULL},
        {"{'lag':100001}", "{}", "kafka_lag", "note"},
        {"{'sources':[{'name':'s','read':999,'selected':0}]}", "{}", NULL, NULL},
        {"{'sources':[{'name':'s','read':1000,'selected':0}]}", "{}", "source_unselected", "note"},
        {"{'sources':[{'name':'s','waits_for_schema':true}]}", "{}", "source_paused", "error"},
        {"{'tools':[{'name':'t','budget':{'used':80,'limit':100}}]}", "{}", NULL, NULL},
        {"{'tools':[{'name':'t','budget':{'used':81,'limit':100}}]}", "{}", "budget", "note"},
        {"{'tools':[{'name':'t','budget':{'limit':9,'waiting':1}}]}", "{}", "budget", "warning"},
        {"{}", "{'contradicted':{'t':1}}", "contradiction", "warning"},
        {"{}", "{'failed_undos':[{'tool':'t','count':1}]}", "undos_failed", "error"},
        {"{}", "{'failed_undos':[{'tool':'t','is_due':true}]}", "undos_waiting", "error"},
        {"{}", "{'errors':[{'kind':'schedule','name':'s'}]}", "schedule_invalid", "error"},
        {"{}", "{'errors':[{'kind':'start_child','count':2}]}", "followups_failing", "error"},
        {"{}", "{'stalled_tasks':{'count':1}}", "signals_waiting", "warning"},
        {"{}", "{'purge_lag_seconds':3601}", "purge_behind", "warning"},
        {"{}", "{'toast':{'table':'t','values':1100000000}}", "large_values", "warning"},
        {"{}", "{'pod_problems':[{'event':'e','severity':'note'}]}", "pod_problem", "note"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        char *json = arena_printf(arena, "[%s,%s]", cases[i].status, cases[i].facts);
        for (char *c = json; (c = strchr(c, '\'')) != NULL;)
            *c = '"';
        const struct json_value *both = parsed(arena, json);
        struct findings all = {
            .arena = arena, .status = json_at(both, 0), .facts = json_at(both, 1)};
        findings_of_pod_problems(&all);
        findings_of_intake(&all);
        findings_of_effects(&all);
        findings_of_upkeep(&all);
        struct json_builder *b = json_builder_new(arena);
        const struct json_value *list = json_seal(b, findings_list(&all, b));
        assert_int_equal(json_count(list), cases[i].kind != NULL);
        if (cases[i].kind == NULL)
            continue;
        assert_string_equal(text_of(json_at(list, 0), "kind"), cases[i].kind);
        assert_string_equal(text_of(json_at(list, 0), "severity"), cases[i].severity);
    }
}

static void a_failure_names_the_build_under_which_it_began(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct findings all = {
        .arena = arena,
        .status = parsed(arena, "{\"now\":\"2030-01-31T11:00:00Z\"}"),
        .facts = parsed(arena, "{\"recent_deploys\":{\"job\":["
                               "{\"build\":\"new\",\"at\":\"2030-01-31T10:30:00Z\"},"
                               "{\"build\":\"old\",\"at\":\"2030-01-31T10:10:00Z\"}]}}")};
    static const char *const cases[][2] = {{"2030-01-31T10:05:00Z", ""},
                                           {"2030-01-31T10:20:00Z", "old"},
                                           {"2030-01-31T10:29:58Z", ""}, // before the pod's report
                                           {"2030-01-31T10:40:00Z", "new"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct finding failure = {.handler = "job", .since = cases[i][0]};
        assert_string_equal(text_of(findings_failing_build(&all, &failure), "build"), cases[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_trend_is_no_effect_of_what_came_later),
        cmocka_unit_test(each_fact_is_one_finding),
        cmocka_unit_test(a_failure_names_the_build_under_which_it_began)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
