/* The decisions that holdfast/flow.h makes for one context. Where a context has "$flow", its
 * history is that of a run that version 1 has stored. */
#include <time.h>

#include "tests/unit/flow_harness.h"

static int steps;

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
#define A_DONE OPERATION("a", "pay", "succeeded", "7") "," UNDO_OF("a") ","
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
    expect_divergence("'a'");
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
    expect("/journal/1", "{'type':'done','name':'card','kind':'call','error':'null'}");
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
#define WAS_APPROVED "'checkpoint':{'$flow':{'approval':{'value':1}}},"
#define FEE_AND(others) "'operations':[" OPERATION("fee", "bank", "succeeded", "1") "," others "]"
#define CHARGED(status) FEE_AND(OPERATION("charge", "bank", status, "1"))

static void a_renamed_call_or_child_is_not_sent_again(void **state)
{
    (void)state;
    invoke(renamed, WAS_APPROVED CHARGED("succeeded"));
    expect_divergence("'pay'");
    invoke(renamed, WAS_APPROVED CHARGED("unknown"));
    expect_divergence("'pay'");
    invoke(renamed,
           "'checkpoint':{'$flow':{'approval':{'until':1}}},'input':{'items':[{}]}," FEE_AND(
               OPERATION("label:0", "holdfast.task", "succeeded", "1")));
    expect_divergence("'tag:0'");
}

static void other_operations_hold_no_call(void **state)
{
    (void)state;
    static const char *const contexts[] = {
        APPROVED "'operations':[" OPERATION("fee", "bank", "prepared", "1") "]", /* reached later */
        APPROVED FEE_AND(UNDO_OF("other")),
        APPROVED FEE_AND(OPERATION("fee.compensate", "bank", "succeeded", "1")),
        APPROVED "'earlier':[{" CHARGED("succeeded") "}]", /* the ledger decides about these */
    };
    for (size_t i = 0; i < sizeof contexts / sizeof *contexts; i++) {
        invoke(renamed, contexts[i]);
        expect("/intents/0/id", "'pay'");
    }
    invoke(renamed, WAS_APPROVED "'input':{'invalid':1}," CHARGED("succeeded"));
    expect("/failure/reason", "'invalid'"); /* nothing is sent */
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
    expect("/journal/0", "{'type':'start','name':'first','kind':'signal','value':1799064001000}");
#define DUE(run) "'checkpoint':{'$flow':{'first':{'until':" NOON_MS ",'run':'" run "'}}}"
    invoke(two_answers,
           DUE("now") ",'signals':[" SIGNAL("1", "no", "2027-01-04T12:59:59.5+01:00") "]");
    expect("/consume", "['1']");
    expect("/signals", "['no']");
    expect("/journal/1", "{'type':'done','name':'first','kind':'signal','value':'1',"
                         "'at':1799063999500000,'signal':'no'}");
    invoke(two_answers, DUE("now") ",'signals':[" SIGNAL("1", "no", "2027-01-04T12:00:00.5Z") "]");
    expect("/failure/reason", "'signal_timeout'");
    expect("/consume", "[]");
    expect("/journal/3", "{'type':'reset','names':['first']}");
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
#define PUBLISHED "'checkpoint':{'$flow':{'news':{'value':null}}}"
    stopping = true;
    invoke(stepping, STARTED PUBLISHED);
    assert_null(decision);
    stopping = false;
    invoke(stepping, STARTED PUBLISHED);
    expect("/publish", "[]");
    expect("/journal/4", "{'type':'done','name':'count','kind':'step','value':'1'}");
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
        hf_call(f, "a", "tool", hf_json(f, "[%p]", (void *)hf_get(f->input, "/none")), NULL);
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
    case 11:
        if (hf_patched(f, "a change"))
            hf_succeed(f, f->input);
        break;
    case 12:
        hf_succeed(f, hf_json(f, "%s", hf_get_string_or(f, f->input, "/n", "")));
        break;
    case 13:
        hf_call(f, "a", "tool", hf_json(f, "%g", hf_get_double(f, f->input, "/m")), NULL);
        break;
    case 14:
        (void)hf_get_int_or(f, f->input, "n", 0);
        break;
    case 15:
        hf_succeed(f, hf_json(f, "%5d", 1));
        break;
    case 16:
        hf_continue_as_new(f, hf_json(f, "[]"));
        break;
    case 17:
        hf_yield(f, f->input);
        break;
    case 18:
        hf_first_of(f, "race", NULL, 0);
        break;
    default:
        break;
    }
}

static void mistakes_are_named_and_commit_nothing(void **state)
{
    (void)state;
    static const char *const words[] = {"two actions",        "a name is",
                                        "a: a value is NULL", "not JSON",
                                        "not JSON",           "may not start",
                                        "returned NULL",      "signal's name",
                                        "100 years",          "wrong type",
                                        "%x: hf_json",        "a change: a name is",
                                        "/n: not a string",   "/m: the field is missing",
                                        "begins with /",      "%5d",
                                        "hf_continue_as_new", "only a step",
                                        "at least one",       "no ending"};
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

static void conversions(struct hf *f)
{
    yyjson_val *price = hf_json(f, "%.2f", 12.5);
    hf_succeed(f, hf_json(f, "[%u,%" PRIu64 ",%hhd,%p,%f,%.*s,'5%%',%p,%.1e,%g]", 4000000000U,
                          UINT64_MAX, (signed char)-3, (void *)price, 1e-7, 2, "abc",
                          (void *)f->input, 1500.0, yyjson_get_real(price)));
}

static void numbers_keep_their_digits(void **state)
{
    (void)state;
    invoke(conversions, "'input':{'a':[19.90,0.12345678901234567891,123456789012345678901234]}");
    const char *output =
        "[4000000000,18446744073709551615,-3,12.50,1e-7,\"ab\",\"5%\","
        "{\"a\":[19.90,0.12345678901234567891,123456789012345678901234]},1.5e+03,12.5]";
    if (strstr(decision_text, output) == NULL)
        fail_msg("%s", decision_text);
}

static void getters(struct hf *f)
{
    yyjson_val *in = f->input;
    hf_succeed(f, hf_json(f, "[%" PRId64 ",%" PRId64 ",%g,%g,%d,%d,%s,%s]", hf_get_int(f, in, "/n"),
                          hf_get_int_or(f, in, "/null", 7), hf_get_double(f, in, "/whole"),
                          hf_get_double_or(f, in, "/no/such", 0.5), hf_get_bool(f, in, "/yes"),
                          hf_get_bool_or(f, in, "/no", true), hf_get_string(f, in, "/text"),
                          hf_get_string_or(f, in, "/no", "none")));
}

static void doubles(struct hf *f)
{
    hf_succeed(f, hf_json(f, "[%g,%g]", hf_get_double(f, f->input, "/n") / 1e18,
                          hf_get_double_or(f, f->input, "/n", 0) / 1e18));
}

static void a_double_may_be_written_as_an_integer_above_64_bits(void **state)
{
    (void)state;
    invoke(doubles, "'input':{'n':-25000000000000000000}");
    assert_non_null(strstr(decision_text, "[-25.0,-25.0]"));
    invoke(doubles, "'input':{'n':1e999}");
    assert_non_null(strstr(decision_text, "/n: not a number"));
}

static void getters_check_types_and_have_defaults(void **state)
{
    (void)state;
#define INPUT(n) "'input':{'n':" n ",'null':null,'whole':2,'yes':true,'text':'a'}"
    invoke(getters, INPUT("-12.0"));
    expect("/output", "[-12,7,2.0,0.5,1,1,'a','none']");
    static const char *const wrong[] = {INPUT("1.5"), INPUT("'1'"), INPUT("null"), INPUT("1e300"),
                                        INPUT("9223372036854775808")};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        invoke(getters, wrong[i]);
        expect_error("/n: not an integer");
    }
}

static void priced(struct hf *f)
{
    struct hf_action *quote = hf_call(f, "quote", "tool", f->input, NULL);
    struct hf_action *label = hf_child(f, "label", "label", f->input);
    int64_t cents = hf_get_int_or(f, quote->value, "", 0);
    hf_with(f, label, hf_json(f, "{'priority': %" PRId64 "}", cents));
    hf_progress(f, f->input);
    hf_publish(f, "news", "topic", NULL, f->input);
    if (cents == 0)
        hf_fail(f, "free", NULL);
    hf_call(f, "charge", "bank", hf_json(f, "%" PRId64, cents), NULL);
}

static void nothing_follows_a_getter_that_reads_an_open_action(void **state)
{
    (void)state;
    invoke(priced, "");
    expect("/intents", "[{'id':'quote','tool':'tool','request':{},'undo':null}]");
    expect("/publish", "[]");
    expect("/checkpoint", "");
    invoke(priced, "'operations':[" OPERATION("quote", "tool", "succeeded", "12") "]");
    expect("/intents/0/priority", "12");
    expect("/intents/1/request", "12");
    invoke(priced, "'operations':[" OPERATION("quote", "tool", "failed_final", "null") "]");
    expect("/failure/reason", "'call_failed'");
}

static void own_document(struct hf *f)
{
    char text[] = "{\"total\": 1200}";
    yyjson_doc *doc = yyjson_read(text, strlen(text), 0);
    hf_progress(f, yyjson_doc_get_root(doc));
    if (hf_get(f->input, "/again") != NULL)
        hf_continue_as_new(f, yyjson_doc_get_root(doc));
    hf_succeed(f, yyjson_doc_get_root(doc));
    yyjson_set_int(hf_get(yyjson_doc_get_root(doc), "/total"), 0);
    yyjson_doc_free(doc);
}

static void endings_copy_their_values(void **state)
{
    (void)state;
    invoke(own_document, "");
    expect("/output", "{'total':1200}");
    expect("/checkpoint/$state", "{'total':1200}");
    invoke(own_document, "'input':{'again':1}");
    expect("/decision", "'continue_as_new'");
    expect("/input", "{'total':1200}");
}

static char any_bytes[9];

static void failing_with_bytes(struct hf *f)
{
    hf_fail(f, any_bytes, any_bytes);
}

static void any_bytes_fail_the_run(void **state)
{
    (void)state;
    strcpy(any_bytes, "\xC3\xA9\xED\xA0\x80\xC3");
    invoke(failing_with_bytes, "");
    expect("/failure/detail", "'\\u00e9\\ufffd\\ufffd\\ufffd\\ufffd'");
    unsigned seed = 1;
    for (int i = 0; i < 3000; i++) {
        for (size_t k = 0; k + 1 < sizeof any_bytes; k++)
            any_bytes[k] = (char)(rand_r(&seed) % 3 > 0 ? 0x80 | rand_r(&seed) : rand_r(&seed));
        invoke(failing_with_bytes, "");
        expect("/decision", "'fail'");
        expect("/retry", "");
    }
}

static yyjson_val *import_rows(struct hf *f, void *argument)
{
    (void)argument;
    int64_t rows = hf_get_int_or(f, hf_yielded(f), "/rows", 0) + 100;
    if (!hf_should_stop(f) || hf_get(f->input, "/yields") == NULL)
        return hf_json(f, "%" PRId64, rows);
    return hf_yield(f, hf_json(f, "{'rows': %" PRId64 "}", rows));
}

static void importing(struct hf *f)
{
    hf_succeed(f, hf_step(f, "import", import_rows, NULL)->value);
}

static void a_stopped_step_saves_only_its_progress(void **state)
{
    (void)state;
    stopping = true;
    invoke(importing, "");
    assert_null(decision);
    invoke(importing, "'input':{'yields':1}");
    stopping = false;
    expect("/decision", "'continue'");
    expect("/checkpoint", "{'$progress':{'import':{'rows':100}}}");
    invoke(importing, "'checkpoint':{'$progress':{'import':{'rows':100}}}");
    expect("/journal/2", "{'type':'done','name':'import','kind':'step','value':'200'}");
    expect("/checkpoint", "{}");
}

static void overdue(struct hf *f)
{
    int64_t began = hf_now(f, "began");
    if (hf_need(f, hf_sleep(f, "late", -5)) && hf_need(f, hf_sleep_until(f, "past", 1)))
        hf_sleep_until(f, "due", began + 3000);
}

static void a_past_time_is_now_and_the_clock_is_saved(void **state)
{
    (void)state;
    invoke(overdue, "");
    expect("/ms", "3000");
    expect("/journal/0/value", NOON_MS);
    invoke(overdue, "'checkpoint':{'$flow':{'began':{'value':1799063999000}}}");
    expect("/ms", "2000");
}

static void declined(struct hf *f)
{
    if (hf_get(f->input, "/waits") != NULL &&
        !hf_need(f, hf_signal(f, "answer", "yes", HF_FOREVER)))
        return;
    if (hf_failed(f, hf_call(f, "card", "card", f->input, NULL))) {
        hf_publish(f, "news", "topic", NULL, f->input);
        hf_fail(f, "declined", NULL);
    }
}

static void a_failing_run_publishes_and_keeps_its_signals(void **state)
{
    (void)state;
    invoke(declined, DECLINED);
    expect("/decision", "'fail'");
    expect("/publish", "[{'topic':'topic','key':null,'value':{}}]");
    expect("/journal/4", "{'type':'reset','names':['card','news']}");
    invoke(declined, APPROVED "'input':{'waits':1}," DECLINED);
    expect("/decision", "'fail'");
    expect("/consume", "['1']");
    expect("/journal/1/signal", "'yes'");
    expect("/journal/6", "{'type':'reset','names':['card','news']}");
}

static void racing(struct hf *f)
{
    struct hf_action *call = hf_call(f, "call", "tool", f->input, NULL);
    struct hf_action *answer = hf_signal(f, "answer", "yes", HF_FOREVER);
    struct hf_action *race = hf_first(f, "race", hf_sleep(f, "timer", 1000), call, answer, NULL);
    if (hf_need(f, race) && (hf_get(f->input, "/again") == NULL || hf_need(f, answer)))
        hf_succeed(f, hf_json(f, "%s", race->winner->name));
}

#define EARLY "2027-01-04T11:00:00Z"
#define TIMER_DUE                                                                                  \
    "'checkpoint':{'$flow':{'timer':{'until':1799062200000,'run':''}}}," /* at 11:30 */

static void the_earliest_action_wins_a_race(void **state)
{
    (void)state;
    invoke(racing, TIMER_DUE APPROVED "'operations':[" SETTLED("call", "succeeded", EARLY) "]");
    expect("/output", "'call'");
    expect("/consume", "[]");
    expect("/journal/6", "{'type':'lost','name':'answer','kind':'signal'}");
    invoke(racing, TIMER_DUE "'operations':[" SETTLED("call", "failed_final", NOON) "]");
    expect("/output", "'timer'");
    invoke(racing, "'operations':[" SETTLED("call", "failed_final", NOON) "]");
    expect("/failure/step", "'call'");
    /* Kafka has not been read up to the deadline, so the call cannot have won yet. */
    invoke(racing,
           TIMER_DUE "'as_of':'" EARLY "','operations':[" SETTLED("call", "succeeded", NOON) "]");
    expect("/ms", "0");
    assert_null(strstr(decision_text, "lost"));
}

static void losers_are_withdrawn_awaited_or_never_started(void **state)
{
    (void)state;
    invoke(racing, APPROVED "'operations':[]");
    expect("/output", "'answer'");
    expect("/consume", "['1']");
    invoke(racing, TIMER_DUE "'operations':[" OPERATION("call", "tool", "prepared", "null") "]");
    expect("/withdraw", "['call']");
    expect("/operations", "['r/call']");
    expect("/signals", "[]");
#define TIMER_WON                                                                                  \
    "'checkpoint':{'$flow':{'race':{'value':'timer'},'timer':{'value':null},'answer':{'lost':"     \
    "true},"                                                                                       \
    "'call':{'lost':true}}}," APPROVED "'operations':[" SETTLED("call", "succeeded", EARLY) "]"
    invoke(racing, TIMER_WON);
    expect("/output", "'timer'");
    expect("/consume", "[]");
    invoke(racing, TIMER_WON ",'input':{'again':1}");
    expect("/output", "'timer'");
    expect("/consume", "['1']");
}

static void some_children_fail(struct hf *f)
{
    hf_succeed(f, hf_outcomes(f, hf_children(f, "c", "label", hf_json(f, "[{}, {}]"))));
}

static void a_fan_out_returns_successes_beside_failures(void **state)
{
    (void)state;
#define SECOND_CHILD(status)                                                                       \
    "'operations':[" OPERATION("c:0", "holdfast.task", "failed_final",                             \
                               "{'reason':'x'}") "," OPERATION("c:1", "holdfast.task", status,     \
                                                               "5") "]"
    invoke(some_children_fail, SECOND_CHILD("dispatching"));
    expect("/operations", "['r/c:1']");
    invoke(some_children_fail, SECOND_CHILD("succeeded"));
    expect("/output/0/failure/cause", "{'reason':'x'}");
    expect("/output/1", "{'value':5}");
}

enum { TURNS = 100, TURN_BYTES = 5000 };

static void agent(struct hf *f)
{
    yyjson_mut_val *messages = yyjson_mut_arr(f->doc);
    for (int turn = 0; turn < TURNS; turn++) {
        yyjson_val *request = hf_json(f, "{'messages': %p}", (void *)hf_value(f, messages));
        struct hf_action *answer = hf_call(f, hf_format(f, "%d", turn), "model", request, "undo");
        yyjson_mut_arr_append(messages, yyjson_val_mut_copy(f->doc, answer->value));
    }
    hf_succeed(f, f->input);
}

static void values_cost_about_their_size(void **state)
{
    (void)state;
    static char fields[sizeof context - 200];
    char *at = fields + sprintf(fields, "'operations':[");
    for (int i = 0; i < TURNS; i++)
        at += sprintf(at, "%s" OPERATION("%d", "model", "succeeded", "'%*s'") "," UNDO_OF("%d"),
                      i > 0 ? "," : "", i, i, TURN_BYTES, "", i, i);
    (void)sprintf(at, "]");
    invoke(agent, fields);
    expect("/decision", "'succeed'");
    size_t returned = 2 * (size_t)TURNS * TURNS / 2 * TURN_BYTES; /* by hf_value() and hf_json() */
    assert_in_range(most_bytes_held, returned * 9 / 10, returned * 12 / 10);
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
    hf_first(f, "race", hf_sleep(f, "nap", 10), hf_sleep(f, "none", 0), NULL);
    (void)hf_json(f, "%.2f", (double)hf_now(f, "now"));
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
        assert_int_equal(hfi_time_field(yyjson_doc_get_root(doc), "t"), utc * 1000 + ms);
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
        cmocka_unit_test(numbers_keep_their_digits),
        cmocka_unit_test(a_double_may_be_written_as_an_integer_above_64_bits),
        cmocka_unit_test(getters_check_types_and_have_defaults),
        cmocka_unit_test(nothing_follows_a_getter_that_reads_an_open_action),
        cmocka_unit_test(endings_copy_their_values),
        cmocka_unit_test(any_bytes_fail_the_run),
        cmocka_unit_test(a_stopped_step_saves_only_its_progress),
        cmocka_unit_test(a_past_time_is_now_and_the_clock_is_saved),
        cmocka_unit_test(a_failing_run_publishes_and_keeps_its_signals),
        cmocka_unit_test(the_earliest_action_wins_a_race),
        cmocka_unit_test(losers_are_withdrawn_awaited_or_never_started),
        cmocka_unit_test(a_fan_out_returns_successes_beside_failures),
        cmocka_unit_test(values_cost_about_their_size),
        cmocka_unit_test(children_cost_linear_time_and_start_in_batches),
        cmocka_unit_test(any_allocation_may_fail),
        cmocka_unit_test(times_agree_with_the_c_library),
    };
    return cmocka_run_group_tests(tests, NULL, forget);
}
