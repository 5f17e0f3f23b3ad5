/* The decisions that holdfast/flow.h makes of a handler and a context. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>
#include <yyjson.h>

static long allocations, failing_allocation = -1, work_done;

static void *counted_calloc(size_t n, size_t size)
{
    work_done += (long)(n * size);
    return allocations++ == failing_allocation ? NULL : calloc(n, size);
}

static int counted_strcmp(const char *a, const char *b)
{
    work_done += 100;
    return strcmp(a, b);
}

#define calloc counted_calloc
#define strcmp counted_strcmp
#include <holdfast/flow.h>
#undef calloc
#undef strcmp

#define NOON "2027-01-04T12:00:00Z"
#define NOON_MS "1799064000000"
#define OPERATION(name, tool, status, result)                                                      \
    "{'operation_id':'r/" name "','step_id':'" name "','tool_name':'" tool "','status':'" status   \
    "','result':" result "}"
#define SIGNAL(id, name, at) "{'signal_id':'" id "','name':'" name "','payload':1,'at':'" at "'}"

static char context[1 << 20];
static yyjson_doc *decision;
static bool stopping;
static int steps;

static yyjson_doc *parse(char *text)
{
    for (char *c = text; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    return yyjson_read(text, strlen(text), 0);
}

static const char *get(struct holdfast_step *step, const char *pointer)
{
    (void)step, (void)pointer;
    return context;
}

static void decide(struct holdfast_step *step, const char *json)
{
    (void)step;
    decision = yyjson_read(json, strlen(json), 0);
    assert_non_null(decision);
}

static bool should_stop(struct holdfast_step *step)
{
    (void)step;
    return stopping;
}

static int forget(void **state)
{
    (void)state;
    yyjson_doc_free(decision);
    decision = NULL;
    return 0;
}

/* `fields` replace those of a first invocation at noon. */
static void invoke(void (*handler)(struct hf *), const char *fields)
{
    struct holdfast_step step = {.get = get, .decide = decide, .should_stop = should_stop};
    (void)snprintf(context, sizeof context,
                   "{%s%s'run_id':'now','input':{},'now':'" NOON "','as_of':'" NOON "'}", fields,
                   *fields != '\0' ? "," : "");
    yyjson_doc_free(parse(context));
    forget(NULL);
    hf_invoke(&step, handler, NULL);
}

/* An empty `json` expects no value. */
static void expect(const char *pointer, const char *json)
{
    char *text = strdup(json), *all = yyjson_write(decision, 0, NULL);
    yyjson_doc *wanted = parse(text);
    yyjson_val *got = yyjson_doc_ptr_get(decision, pointer);
    if (*json == '\0' ? got != NULL : !yyjson_equals(got, yyjson_doc_get_root(wanted)))
        fail_msg("%s is not %s in %s", pointer, json, all);
    yyjson_doc_free(wanted);
    free(text);
    free(all);
}

static void expect_error(const char *words)
{
    expect("/failure/reason", "'handler_error'");
    expect("/retry", "true");
    assert_int_equal(yyjson_obj_size(yyjson_doc_get_root(decision)), 3);
    const char *detail = yyjson_get_str(yyjson_doc_ptr_get(decision, "/failure/detail"));
    if (strstr(detail, words) == NULL)
        fail_msg("\"%s\" is not in: %s", words, detail);
}

static void parallel(struct hf *f)
{
    struct hf_action *a = hf_call(f, "a", "pay", f->input, "refund");
    hf_with(f, hf_child(f, "b", "label", f->input), hf_json(f, "{'priority': 5}"));
    hf_succeed(f, hf_call(f, "c", "ship", a->value, NULL)->value);
}

static void open_actions_run_in_parallel_and_values_order_them(void **state)
{
    (void)state;
    invoke(parallel, "");
    expect("/intents",
           "[{'id':'a','tool':'pay','request':{},'undo':{'tool':'refund','request':{}}},"
           "{'id':'b','handler':'label','input':{},'priority':5}]");
    expect("/checkpoint", "");
#define A_DONE OPERATION("a", "pay", "succeeded", "7") ","
#define C_DONE OPERATION("c", "ship", "succeeded", "8") ","
    invoke(parallel,
           "'operations':[" A_DONE OPERATION("b", "holdfast.task", "unknown", "null") "]");
    expect("/intents", "[{'id':'c','tool':'ship','request':7,'undo':null}]");
    expect("/operations", "['r/b']");
    expect("/wait", "'any'");
    invoke(parallel,
           "'operations':[" A_DONE C_DONE OPERATION("b", "holdfast.task", "prepared", "null") "]");
    expect("/decision", "'plan'");
    invoke(parallel,
           "'operations':[" A_DONE C_DONE OPERATION("b", "holdfast.task", "succeeded", "null") "]");
    expect("/output", "8");
    invoke(parallel, "'operations':[" A_DONE C_DONE OPERATION("b", "holdfast.task", "failed_final",
                                                              "{'reason':'x'}") "]");
    expect("/failure/reason", "'child_failed'");
    expect("/failure/step", "'b'");
    expect("/failure/cause", "{'reason':'x'}");
    expect("/retry", "");
    invoke(parallel, "'operations':[" OPERATION("a", "other", "succeeded", "7") "]");
    expect_error("another tool");
}

static void fallback(struct hf *f)
{
    struct hf_action *paid = hf_call(f, "card", "card", f->input, NULL);
    if (hf_failed(f, paid))
        paid = hf_call(f, "wallet", "wallet", f->input, NULL);
    hf_succeed(f, paid->value);
}

static void a_resumed_run_meets_a_handled_failure_again(void **state)
{
    (void)state;
#define DECLINED "'operations':[" OPERATION("card", "card", "failed_final", "null") "]"
    invoke(fallback, DECLINED);
    expect("/intents/0/id", "'wallet'");
    expect("/checkpoint", "{'$flow':{'card':{'failed':'r/card'}}}");
    invoke(fallback, "'checkpoint':{'$flow':{'card':{'failed':'r/card'}}},'earlier':[{" DECLINED
                     "}],'operations':[" OPERATION("wallet", "wallet", "succeeded", "1") "]");
    expect("/output", "1");
    invoke(fallback, "'earlier':[{" DECLINED "}]");
    expect("/intents/0/id", "'card'");
}

static void renamed(struct hf *f)
{
    if (hf_need(f, hf_signal(f, "approval", "yes", HF_FOREVER)))
        hf_call(f, "pay", "bank", f->input, "refund");
    hf_call(f, "fee", "bank", f->input, NULL);
    hf_children(f, "tag", "label", hf_get(f->input, "/items"));
    if (hf_get(f->input, "/invalid") != NULL)
        hf_fail(f, "invalid", NULL);
}

#define APPROVED "'signals':[" SIGNAL("1", "yes", NOON) "],"
#define FEE_AND(others) "'operations':[" OPERATION("fee", "bank", "succeeded", "1") "," others "]"
#define CHARGED(status) FEE_AND(OPERATION("charge", "bank", status, "1"))

static void a_renamed_call_or_child_is_not_sent_again(void **state)
{
    (void)state;
    invoke(renamed, APPROVED CHARGED("succeeded"));
    expect_error("pay: may repeat charge");
    invoke(renamed, APPROVED CHARGED("unknown"));
    expect_error("pay: may repeat charge");
    invoke(renamed, "'input':{'items':[{}]}," FEE_AND(
                        OPERATION("label:0", "holdfast.task", "succeeded", "1")));
    expect_error("tag:0: may repeat label:0");
}

static void other_operations_hold_no_call(void **state)
{
    (void)state;
    static const char *const contexts[] = {
        APPROVED "'operations':[" OPERATION("fee", "bank", "prepared", "1") "]", /* reached later */
        APPROVED FEE_AND(OPERATION("removed", "mail", "succeeded", "1")),
        APPROVED FEE_AND(OPERATION("fee.undo", "holdfast.undo", "succeeded", "1")),
        APPROVED FEE_AND(OPERATION("fee.compensate", "bank", "succeeded", "1")),
        APPROVED "'earlier':[{" CHARGED("succeeded") "}]", /* the ledger decides about these */
    };
    for (size_t i = 0; i < sizeof contexts / sizeof *contexts; i++) {
        invoke(renamed, contexts[i]);
        expect("/intents/0/id", "'pay'");
    }
    invoke(renamed, CHARGED("succeeded")); /* nothing is new */
    expect("/signals", "['yes']");
    invoke(renamed, APPROVED "'input':{'invalid':1}," CHARGED("succeeded")); /* nothing is sent */
    expect("/failure/reason", "'invalid'");
}

static void one_tool(struct hf *f)
{
    for (int i = 0; i < 2; i++) {
        struct hf_action *paid = hf_call(f, hf_format(f, "try:%d", i), "bank", f->input, NULL);
        if (!hf_failed(f, paid))
            return;
    }
    if (hf_failed(f, hf_signal(f, "answer", "yes", 0)))
        hf_call(f, "late", "bank", f->input, NULL);
}

static void loops_fallbacks_and_timeouts_may_use_one_tool(void **state)
{
    (void)state;
#define REFUSED(n) OPERATION("try:" #n, "bank", "failed_final", "null")
    invoke(one_tool, "'operations':[" REFUSED(0) "]");
    expect("/intents/0/id", "'try:1'");
    invoke(one_tool, "'operations':[" REFUSED(0) "," REFUSED(1) "]");
    expect("/intents/0/id", "'late'");
    invoke(one_tool, "'checkpoint':{'$flow':{'try:0':{'failed':'r/try:0'}}},"
                     "'earlier':[{'operations':[" REFUSED(0) "," REFUSED(1) "]}]");
    expect("/intents/0/id", "'try:1'");
}

static void two_answers(struct hf *f)
{
    struct hf_action *first = hf_signal(f, "first", "yes no", 1000);
    hf_sleep(f, "nap", 5000);
    if (hf_need(f, first) && hf_need(f, hf_signal(f, "second", "no", HF_FOREVER)))
        hf_succeed(f, hf_json(f, "%s", first->signal));
}

static void signals_are_kept_and_deadlines_belong_to_one_run(void **state)
{
    (void)state;
    invoke(two_answers, "'signals':[" SIGNAL("1", "other", NOON) "]");
    expect("/signals", "['yes','no']");
    expect("/consume", "[]");
    expect("/ms", "1000");
    expect("/checkpoint/$flow/first", "{'until':1799064001000,'run':'now'}");
#define DUE(run) "'checkpoint':{'$flow':{'first':{'until':" NOON_MS ",'run':'" run "'}}}"
    invoke(two_answers,
           DUE("now") ",'signals':[" SIGNAL("1", "no", "2027-01-04T12:59:59.5+01:00") "]");
    expect("/consume", "['1']");
    expect("/signals", "['no']");
    expect("/checkpoint/$flow/first", "{'value':1,'signal':'no'}");
    invoke(two_answers, DUE("now") ",'signals':[" SIGNAL("1", "no", "2027-01-04T12:00:00.5Z") "]");
    expect("/failure/reason", "'signal_timeout'");
    expect("/consume", "[]");
    expect("/checkpoint", "");
    invoke(two_answers, DUE("now") ",'as_of':'2027-01-04T11:59:00Z'"); /* Kafka may hold one */
    expect("/ms", "0");
    invoke(two_answers, DUE("earlier"));
    expect("/ms", "1000");
    invoke(two_answers,
           "'checkpoint':{'$flow':{'first':{'value':1,'signal':'yes'},'nap':{'until':" NOON_MS
           ",'run':''}}},'signals':[" SIGNAL("2", "no", NOON) "]");
    expect("/output", "'yes'");
}

static yyjson_val *count(struct hf *f, void *argument)
{
    (void)argument;
    return hf_should_stop(f) ? NULL : hf_json(f, "%d", ++steps);
}

static void stepping(struct hf *f)
{
    hf_progress(f, hf_json(f, "'begun'"));
    hf_publish(f, "news", "topic", NULL, f->input);
    hf_call(f, "beside", "tool", f->input, NULL);
    hf_step(f, "count", count, NULL);
    if (steps > 0)
        hf_retry(f, "busy", 250);
}

static void a_step_is_saved_before_anything_can_discard_it(void **state)
{
    (void)state;
    invoke(stepping, "");
    expect("/wait", "'none'");
    expect("/publish", "[{'topic':'topic','key':null,'value':{}}]");
    expect("/checkpoint/$state", "'begun'");
    assert_int_equal(steps, 0);
#define STARTED "'operations':[" OPERATION("beside", "tool", "prepared", "null") "],"
    stopping = true;
    invoke(stepping, STARTED "'checkpoint':{}");
    assert_null(decision);
    stopping = false;
    invoke(stepping, STARTED "'checkpoint':{'$flow':{'news':{'value':null}}}");
    expect("/publish", "[]");
    expect("/checkpoint/$flow/count/value", "1");
    expect("/checkpoint/$flow/news", "{'value':null}");
    invoke(stepping, STARTED "'checkpoint':{'$flow':{'count':{'value':1}}}");
    expect("/retry_after_ms", "250");
    expect("/publish", "");
    expect("/checkpoint", "");
    assert_int_equal(steps, 1);
}

static yyjson_val *nested(struct hf *f, void *argument)
{
    return argument != NULL ? hf_sleep(f, "inner", 1)->value : NULL;
}

static void mistaken(struct hf *f)
{
    switch (yyjson_get_int(hf_get(f->input, "/n"))) {
    case 0:
        hf_sleep(f, "a", 1), hf_sleep(f, "a", 1);
        break;
    case 1:
        hf_call(f, "a\"\n.undo", "tool", f->input, NULL);
        break;
    case 2:
        hf_call(f, "a", "tool", hf_json(f, "[%s]", yyjson_get_str(f->input)), NULL);
        break;
    case 3:
        hf_succeed(f, hf_json(f, "['%s']", ","));
        break;
    case 4:
        hf_succeed(f, hf_json(f, "%s", "\xff"));
        break;
    case 5:
        hf_step(f, "a", nested, f);
        break;
    case 6:
        hf_step(f, "a", nested, NULL);
        break;
    case 7:
        hf_signal(f, "a", "x@y", 1);
        break;
    case 8:
        hf_sleep(f, "a", HF_FOREVER);
        break;
    case 9:
        hf_children(f, "a", "label", f->input);
        break;
    case 10:
        hf_succeed(f, hf_json(f, "[%x]", 1U));
        break;
    default:
        break;
    }
}

static void mistakes_are_named_and_commit_nothing(void **state)
{
    (void)state;
    static const char *const words[] = {"two actions",   "a name is",     "a: a value is NULL",
                                        "not JSON",      "not JSON",      "may not start",
                                        "returned NULL", "signal's name", "100 years",
                                        "wrong type",    "not JSON",      "no ending"};
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        char input[32];
        (void)snprintf(input, sizeof input, "'input':{'n':%zu}", i);
        invoke(mistaken, input);
        expect_error(words[i]);
    }
}

static void values(struct hf *f)
{
    hf_succeed(f, hf_json(f, "[%s, %d, %ld, %lld, %zu, %g, %p]", "\",\"%s", -1, -2L,
                          (long long)INT64_MIN, (size_t)3, 0.1,
                          (void *)hf_value(f, yyjson_mut_true(f->doc))));
}

static void arguments_stay_values(void **state)
{
    (void)state;
    invoke(values, "");
    expect("/output", "['\\',\\'%s',-1,-2,-9223372036854775808,3,0.1,true]");
}

static void fan_out(struct hf *f)
{
    hf_succeed(f, hf_children(f, "c", "label", hf_get(f->input, "/items"))->value);
}

/* Returns the bytes allocated and the strings compared for n children, of which `done` have ended.
 */
static long invoke_fan_out(int n, int started, int done)
{
    static char fields[sizeof context - 200];
    char *at = fields + sprintf(fields, "'input':{'items':[{}");
    for (int i = 1; i < n; i++)
        at += sprintf(at, ",{}");
    at += sprintf(at, "]},'operations':[");
    for (int i = 0; i < started; i++)
        at += sprintf(at, "%s" OPERATION("c:%d", "holdfast.task", "%s", "%d"), i > 0 ? "," : "", i,
                      i, i < done ? "succeeded" : "dispatching", i);
    (void)sprintf(at, "]");
    work_done = 0;
    invoke(fan_out, fields);
    return work_done;
}

static void children_cost_linear_time_and_start_in_batches(void **state)
{
    (void)state;
    assert_in_range(invoke_fan_out(1000, 0, 0), 1, 12 * invoke_fan_out(100, 0, 0));
    assert_in_range(invoke_fan_out(1000, 1000, 1000), 1, 12 * invoke_fan_out(100, 100, 100));
    invoke_fan_out(3, 3, 3);
    expect("/output", "[0,1,2]");
    invoke_fan_out(1000, 1000, 10);
    expect("/operations", "['r/c:999']");
    invoke_fan_out(1500, 0, 0);
    expect("/wait", "'none'");
    assert_int_equal(yyjson_arr_size(yyjson_doc_ptr_get(decision, "/intents")), 1000);
    invoke_fan_out(1500, 1000, 0);
    expect("/intents/0/id", "'c:1000'");
}

static void everything(struct hf *f)
{
    hf_progress(f, f->input);
    hf_publish(f, "news", "topic", "key", f->input);
    hf_children(f, "all", "label", hf_json(f, "[{}, {}]"));
    hf_failed(f, hf_call(f, "card", "card", f->input, NULL));
    hf_signal(f, "answer", "yes", 1000);
    hf_sleep(f, "nap", 10);
    hf_step(f, "count", count, NULL);
    parallel(f);
}

static void any_allocation_may_fail(void **state)
{
    (void)state;
    const char *fields = DECLINED ",'signals':[" SIGNAL("1", "yes", NOON) "]";
    allocations = 0;
    invoke(everything, fields);
    expect("/decision", "'plan'");
    for (long n = allocations; ++failing_allocation < n;) {
        allocations = 0;
        invoke(everything, fields);
        expect_error("out of memory");
    }
    failing_allocation = -1;
}

static void times_agree_with_the_c_library(void **state)
{
    (void)state;
    unsigned seed = 1;
    for (int i = 0; i < 2000; i++) {
        time_t utc = (time_t)rand_r(&seed) * 3 + 86400;
        int minutes = rand_r(&seed) % 1440 - 720, ms = rand_r(&seed) % 1000;
        time_t local = utc + minutes * 60;
        struct tm parts;
        char text[100];
        size_t n = strftime(text, sizeof text, "{'t':'%FT%T", gmtime_r(&local, &parts));
        (void)sprintf(text + n, ".%03d999%c%02d:%02d'}", ms, minutes < 0 ? '-' : '+',
                      abs(minutes) / 60, abs(minutes) % 60);
        yyjson_doc *doc = parse(text);
        assert_int_equal(hfi_time(yyjson_doc_get_root(doc), "t"), utc * 1000 + ms);
        yyjson_doc_free(doc);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(open_actions_run_in_parallel_and_values_order_them),
        cmocka_unit_test(a_resumed_run_meets_a_handled_failure_again),
        cmocka_unit_test(a_renamed_call_or_child_is_not_sent_again),
        cmocka_unit_test(other_operations_hold_no_call),
        cmocka_unit_test(loops_fallbacks_and_timeouts_may_use_one_tool),
        cmocka_unit_test(signals_are_kept_and_deadlines_belong_to_one_run),
        cmocka_unit_test(a_step_is_saved_before_anything_can_discard_it),
        cmocka_unit_test(mistakes_are_named_and_commit_nothing),
        cmocka_unit_test(arguments_stay_values),
        cmocka_unit_test(children_cost_linear_time_and_start_in_batches),
        cmocka_unit_test(any_allocation_may_fail),
        cmocka_unit_test(times_agree_with_the_c_library),
    };
    return cmocka_run_group_tests(tests, NULL, forget);
}
