/* Calls the functions of tools.c without a pod. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define HF_NO_MAIN
#include "tools.c" // NOLINT(bugprone-suspicious-include): its functions are static

static struct hf_op *call(void (*tool)(struct hf_op *), void *state, const char *key,
                          const struct hf_op *undone)
{
    struct hf_op *op = hf_op_new("{'host': %s}", "db7");
    op->state = state;
    op->key = key;
    if (undone != NULL)
        op->undone = (struct hf_undone){undone->request, undone->result, undone->key, NULL};
    tool(op);
    return op;
}

static void a_repeated_key_gets_the_same_address_until_it_is_released(void **state)
{
    struct hf_op *first = call(allocate, *state, "a", NULL);
    struct hf_op *again = call(allocate, *state, "a", NULL);
    assert_int_equal(first->outcome, HF_DONE);
    assert_true(yyjson_equals(first->result, again->result));

    struct hf_op *undo = call(release, *state, "a.undo", first);
    struct hf_op *other = call(allocate, *state, "b", NULL);
    assert_int_equal(undo->outcome, HF_DONE);
    assert_string_equal(hf_get_string(other, other->result, "/ip"), "10.0.0.1");
    hf_op_free(first);
    hf_op_free(again);
    hf_op_free(undo);
    hf_op_free(other);
}

static void a_request_without_an_address_is_refused(void **state)
{
    struct hf_op *op = call(add_name, *state, "c", NULL);
    assert_int_equal(op->outcome, HF_REJECTED);
    assert_string_equal(op->detail, "invalid request: /ip: the field is missing");
    hf_op_free(op);
}

static int set_up(void **state)
{
    return log_in("test-appliance", state) == NULL ? 0 : -1;
}

static int tear_down(void **state)
{
    (void)ipam_release(*state, "b", "10.0.0.1");
    log_out(*state);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_repeated_key_gets_the_same_address_until_it_is_released),
        cmocka_unit_test(a_request_without_an_address_is_refused),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
