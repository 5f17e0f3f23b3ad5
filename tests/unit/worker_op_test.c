/* The replies of tool functions in holdfast/worker.h, and its declarations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define HF_NO_MAIN
#include <holdfast/worker.h>

/* Frees the operation. */
static void expect(struct hf_op *op, const char *as_call, const char *as_lookup)
{
    hfi_op_of(op)->id = 7;
    const char *const expected[] = {as_call, as_lookup};
    for (size_t i = 0; i < 2; i++) {
        hfi_op_of(op)->is_lookup = i == 1;
        const char *line = hfi_reply_of(hfi_op_of(op));
        if (strncmp(line, "7 ", 2) != 0 || strncmp(line + 2, expected[i], strlen(expected[i])) != 0)
            fail_msg("%.200s", line);
    }
    hf_op_free(op);
}

static void each_outcome_has_its_verb_in_a_call_and_in_a_lookup(void **)
{
    struct hf_op *op = hf_op_new("{'cents': 19.90}");
    hf_done(op, op->request);
    expect(op, "succeeded {\"cents\":19.90}\n", "found {\"cents\":19.90}\n");
    hf_done(op = hf_op_new("{}"), NULL);
    expect(op, "succeeded null\n", "found null\n");
    hf_reject(op = hf_op_new("{}"), NULL, "a\nb");
    expect(op, "rejected {\"reason\":\"rejected\",\"detail\":\"a\\u000ab\"}\n", "rejected ");
    hf_reject_key(op = hf_op_new("{}"), "declined", NULL);
    expect(op, "rejected_again {\"reason\":\"declined\"", "rejected ");
    hf_not_sent(op = hf_op_new("{}"), NULL, HF_BACKOFF);
    expect(op, "not_sent {\"retry_after_ms\":0,", "unknown ");
    hf_accept(op = hf_op_new("{}"), "j", 5);
    expect(op, "accepted {\"retry_after_ms\":5,\"remote_id\":\"j\"", "accepted ");
    hf_absent(op = hf_op_new("{}"));
    expect(op, "unknown ", "absent ");
    expect(hf_op_new("{}"), "unknown ", "unknown ");
}

static struct hf_op *after_mistake(void)
{
    struct hf_op *op = hf_op_new("{}");
    assert_int_equal(hf_get_int(op, op->request, "/cents"), 0);
    return op;
}

static void after_a_mistake_only_a_report_of_no_effect_stands(void **)
{
    const char *unknown = "unknown {\"detail\":\"/cents: the field is missing\"}";
    struct hf_op *op = after_mistake();
    hf_done(op, NULL);
    expect(op, unknown, unknown);
    hf_accept(op = after_mistake(), "j", 0);
    expect(op, unknown, unknown);
    hf_absent(op = after_mistake());
    expect(op, unknown, unknown);
    hf_not_sent(op = after_mistake(), NULL, 0);
    expect(op, "not_sent ", "unknown ");
    assert_false(hf_valid(op = after_mistake()));
    expect(op, "incompatible ", "unknown ");
    op = hf_op_new("{}");
    hf_done(op, hf_json(op, "%s", "\xff"));
    expect(op, "unknown ", "unknown ");
}

static struct hf_op *with_nested_result(int levels)
{
    struct hf_op *op = hf_op_new("{}");
    yyjson_val *result = hf_json(op, "1");
    for (int i = 0; i < levels; i++)
        result = hf_json(op, "[%p]", (void *)result);
    hf_done(op, result);
    return op;
}

static void a_result_above_the_limits_is_a_success_without_it(void **)
{
    const char *omitted = "succeeded {\"$result_too_large\":true}\n";
    expect(with_nested_result(60), "succeeded [[", "found [[");
    expect(with_nested_result(61), omitted, "found {");
    struct hf_op *op = hf_op_new("{}");
    hf_done(op, hf_json(op, "%s", hf_format(op, "%*s", 16 << 20, "")));
    expect(op, omitted, "found {");
}

static void a_call_starts_only_in_time_also_without_a_timeout(void **)
{
    struct hfi_op *late = hfi_op_new(), *of_earlier_pod = hfi_op_new();
    assert_true(hfi_op_load(late, "{\"timeout_ms\":60000,\"start_before_ms\":5}"));
    assert_int_equal(late->start_before_ms, 5);
    assert_true(hfi_op_load(of_earlier_pod, "{\"start_before_ms\":9000000000000}"));
    assert_int_equal(of_earlier_pod->start_before_ms, 9000000000000);
    assert_false(hf_should_stop(&of_earlier_pod->shown));
    hf_op_free(&late->shown);
    hf_op_free(&of_earlier_pod->shown);
}

static void pay(struct hf_op *op)
{
    hf_done(op, NULL);
}
HF_TOOL(pay, .lookup = pay, .retention = "24h", .hold_on_failure = false, .max_attempts = 0,
        .capability = HF_IDEMPOTENCY_KEY, );

static void only_options_that_are_set_are_declared_and_a_name_is_unique(void **)
{
    struct hfi_error error = {""};
    struct hfi_memory memory;
    hfi_memory_open(&memory, NULL, &error);
    assert_string_equal(
        hfi_hello(&memory, "b"),
        "0 hello {\"protocol\":3,\"tasks\":{},\"tools\":{\"pay\":{\"defaults\":\"0.7\","
        "\"capability\":\"idempotency_key\",\"max_attempts\":\"0\",\"hold_on_failure\":\"false\","
        "\"retention_ms\":\"24h\",\"lookup\":\"true\",\"query\":\"true\"}},\"handlers\":{},"
        "\"threads\":100,\"build\":\"b\"}\n");
    hfi_memory_close(&memory);
    static struct hfi_tool twin;
    hfi_add_tool(&twin, "pay", pay);
    hfi_check_declarations(&error);
    assert_string_equal(error.text, "pay: two tools have this name; set .name");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_outcome_has_its_verb_in_a_call_and_in_a_lookup),
        cmocka_unit_test(after_a_mistake_only_a_report_of_no_effect_stands),
        cmocka_unit_test(a_result_above_the_limits_is_a_success_without_it),
        cmocka_unit_test(a_call_starts_only_in_time_also_without_a_timeout),
        cmocka_unit_test(only_options_that_are_set_are_declared_and_a_name_is_unique),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
