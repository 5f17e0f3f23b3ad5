/* The journal of holdfast/flow.h, deploys, and what a retry keeps. */
#include "tests/unit/flow_harness.h"

/* What a pod would store. Each call succeeds before the next invocation, unless it is `refused`. */
static struct {
    char rows[1 << 16];
    char operations[1 << 16];
    char sent[1 << 10]; /* the names of the calls and messages, each followed by a space */
    const char *run;
    const char *refused;
    int release;
} pod;

#define APPEND(text, ...)                                                                          \
    (void)snprintf((text) + strlen(text), sizeof(text) - strlen(text), __VA_ARGS__)

static int new_task(void **state)
{
    (void)state;
    memset(&pod, 0, sizeof pod);
    pod.run = "first";
    pod.refused = "";
    return 0;
}

static void commit(void)
{
    char *entries = yyjson_val_write(yyjson_doc_ptr_get(decision, "/journal"), 0, NULL);
    if (entries != NULL)
        APPEND(pod.rows, "%s{'run_id':'%s','entries':%s}", *pod.rows ? "," : "", pod.run, entries);
    free(entries);
    yyjson_arr_iter items = yyjson_arr_iter_with(yyjson_doc_ptr_get(decision, "/publish"));
    for (yyjson_val *item; (item = yyjson_arr_iter_next(&items)) != NULL;)
        APPEND(pod.sent, "%s ", hfi_string_field(item, "key"));
    items = yyjson_arr_iter_with(yyjson_doc_ptr_get(decision, "/intents"));
    for (yyjson_val *item; (item = yyjson_arr_iter_next(&items)) != NULL;) {
        const char *id = hfi_string_field(item, "id");
        char operation[100];
        (void)snprintf(operation, sizeof operation, "'r/%s'", id);
        if (yyjson_is_obj(yyjson_obj_get(item, "undo"))) {
            APPEND(pod.sent, "%s.undo ", id);
            APPEND(pod.operations, "%s" UNDO_OF("%s"), *pod.operations ? "," : "", id, id);
        }
        if (strstr(pod.operations, operation) != NULL)
            continue;
        APPEND(pod.sent, "%s ", id);
        APPEND(pod.operations, "%s" SETTLED("%s", "%s", NOON), *pod.operations ? "," : "", id, id,
               strcmp(id, pod.refused) == 0 ? "failed_final" : "succeeded");
    }
}

static void step(void (*handler)(struct hf *), const char *fields)
{
    static char all[sizeof pod + 1000];
    (void)snprintf(all, sizeof all, "%s%s'run_id':'%s','journal':[%s],'operations':[%s]", fields,
                   *fields ? "," : "", pod.run, pod.rows, pod.operations);
    invoke(handler, all);
    commit();
}

/* Invokes the handler until it ends or waits for a signal or time. `fields` go to the first. */
static void run(void (*handler)(struct hf *), const char *fields, const char *sent)
{
    *pod.sent = '\0';
    step(handler, fields);
    while (yyjson_arr_size(yyjson_doc_ptr_get(decision, "/intents")) > 0 ||
           yyjson_equals_str(yyjson_doc_ptr_get(decision, "/decision"), "continue"))
        step(handler, "");
    assert_string_equal(pod.sent, sent);
}

/* `names` are those that the pod forgets in addition. */
static void retry(const char *names)
{
    APPEND(pod.rows, ",{'run_id':'%s','entries':[{'type':'reset','names':[%s]}]}", pod.run, names);
    *pod.operations = '\0';
    pod.run = "retry";
    pod.refused = "";
}

static struct hf_action *call(struct hf *f, const char *name)
{
    return hf_call(f, name, "tool", f->input, NULL);
}

#define DUE "'signals':[" SIGNAL("1", "due", NOON) "]"
enum { ORIGINAL, FEE, UNAWAITED_FEE, RENAMED, REMOVED, OTHER_TOOL, GUARDED };

static void subscription(struct hf *f)
{
    for (int month = 1;; month++) {
        const char *fee = hf_format(f, "fee:%d", month);
        const char *charge = hf_format(f, pod.release == RENAMED ? "pay:%d" : "charge:%d", month);
        const char *tool = pod.release == OTHER_TOOL ? "other" : "tool";
        if (pod.release != REMOVED && !hf_need(f, hf_call(f, charge, tool, f->input, NULL)))
            return;
        if (pod.release == UNAWAITED_FEE)
            hf_publish(f, fee, "topic", fee, f->input);
        if ((pod.release == FEE || (pod.release == GUARDED && hf_patched(f, fee))) &&
            !hf_need(f, call(f, fee)))
            return;
        if (!hf_need(f, hf_signal(f, hf_format(f, "due:%d", month), "due", HF_FOREVER)))
            return;
    }
}

static void changes_to_the_past_diverge_and_guarded_ones_apply_later(void **state)
{
    (void)state;
    static const char *const names[] = {[FEE] = "'fee:1'",
                                        [UNAWAITED_FEE] = "'fee:1'",
                                        [RENAMED] = "'pay:1'",
                                        [REMOVED] = "'charge:1'",
                                        [OTHER_TOOL] = "'charge:1'"};
    run(subscription, "", "charge:1 ");
    run(subscription, DUE, "charge:2 ");
    for (pod.release = FEE; pod.release < GUARDED; pod.release++) {
        run(subscription, DUE, "");
        expect_divergence(names[pod.release]);
    }
    run(subscription, DUE, "charge:3 fee:3 ");
    run(subscription, DUE, "charge:4 fee:4 ");
    pod.release = ORIGINAL;
    run(subscription, DUE, "");
    expect_divergence("'fee:3'");
}

enum { NO_UNDO, UNDO, UNDO_BY_FIELDS, OTHER_UNDO, GUARDED_REMOVAL };
static int renders;

static yyjson_val *render(struct hf *f, void *unused)
{
    (void)unused;
    renders++;
    return f->input;
}

static void checkout(struct hf *f)
{
    const char *undo = pod.release == UNDO ? "refund" : pod.release == OTHER_UNDO ? "void" : NULL;
    if (pod.release == GUARDED_REMOVAL && !hf_patched(f, "no-refund"))
        undo = "refund";
    struct hf_action *card = hf_call(f, "card", "tool", f->input, undo);
    if (pod.release == UNDO_BY_FIELDS)
        hf_with(f, card, hf_json(f, "{'undo': {'tool': 'refund', 'request': 1}}"));
    if (hf_failed(f, card) == NULL && !hf_need(f, card))
        return;
    if (hf_need(f, hf_signal(f, "due", "due", HF_FOREVER)) &&
        hf_need(f, hf_step(f, "render", render, NULL)) && hf_need(f, call(f, "ship")))
        hf_succeed(f, f->input);
}

static void an_added_undo_is_registered_before_anything_else(void **state)
{
    for (int release = UNDO; release <= UNDO_BY_FIELDS; release++) {
        new_task(state);
        renders = 0;
        run(checkout, "", "card ");
        pod.release = release;
        step(checkout, DUE);
        expect("/intents/0/undo/tool", "'refund'");
        expect("/intents/1", "");
        expect("/wait", "'none'");
        expect("/journal", "");
        expect("/consume", "[]");
        assert_int_equal(renders, 0);
        run(checkout, DUE, "ship ");
        expect("/decision", "'succeed'");
    }
}

static void an_undo_is_added_to_a_run_of_version_1(void **state)
{
    (void)state;
    APPEND(pod.operations, SETTLED("card", "succeeded", NOON));
    pod.release = UNDO;
    renders = 0;
    run(checkout, "'checkpoint':{'$flow':{'due':{'value':1}}}", "card.undo ");
    assert_int_equal(renders, 0);
}

static void a_failed_call_gets_no_undo(void **state)
{
    (void)state;
    pod.refused = "card";
    run(checkout, "", "card ");
    pod.release = UNDO;
    run(checkout, DUE, "ship ");
}

static void a_removed_undo_diverges_and_a_changed_one_is_kept(void **state)
{
    (void)state;
    renders = 0;
    pod.release = UNDO;
    run(checkout, "", "card.undo card ");
    pod.release = NO_UNDO;
    run(checkout, DUE, "");
    expect_divergence("'card'");
    assert_int_equal(renders, 0);
    pod.release = OTHER_UNDO;
    run(checkout, "", "");
    expect("/signals", "['due']");
    pod.release = GUARDED_REMOVAL;
    run(checkout, DUE, "ship ");
}

static void a_guard_can_be_removed_once_old_runs_have_ended(void **state)
{
    (void)state;
    pod.release = GUARDED;
    run(subscription, "", "charge:1 fee:1 ");
    pod.release = FEE;
    run(subscription, DUE, "charge:2 fee:2 ");
}

static void a_retry_adopts_its_calls_and_is_verified_too(void **state)
{
    (void)state;
    pod.refused = "charge:3";
    run(subscription, "", "charge:1 ");
    run(subscription, DUE, "charge:2 ");
    run(subscription, DUE, "charge:3 ");
    expect("/journal/1", "{'type':'reset','names':['charge:3']}");
    retry("");
    pod.release = UNAWAITED_FEE;
    run(subscription, "", "charge:1 charge:2 ");
    expect_divergence("'fee:1'");
    pod.release = GUARDED;
    run(subscription, "", "charge:3 fee:3 ");
}

static void a_run_of_version_1_continues(void **state)
{
    (void)state;
    const char *old = DUE ",'checkpoint':{'$flow':{'due:1':{'value':1,'signal':'due'}}}";
    strcpy(pod.operations,
           SETTLED("charge:1", "succeeded", NOON) "," SETTLED("charge:2", "succeeded", NOON));
    pod.release = FEE;
    run(subscription, old, "");
    expect_divergence("'fee:1'");
    pod.release = GUARDED;
    run(subscription, old, "fee:2 ");
    run(subscription, DUE, "charge:3 fee:3 "); /* the journal now has the signal */
}

static int executions;

static yyjson_val *count(struct hf *f, void *argument)
{
    (void)argument;
    return hf_json(f, "%d", ++executions);
}

static void branches(struct hf *f)
{
    if (hf_need(f, hf_signal(f, "go", "due", HF_FOREVER)) &&
        hf_need(f, hf_step(f, "count", count, NULL)))
        call(f, "after");
    call(f, pod.release == RENAMED ? "renamed" : "beside");
    hf_succeed(f, f->input);
}

static void a_step_hides_no_change_behind_it(void **state)
{
    (void)state;
    executions = 0;
    run(branches, "", "beside ");
    step(branches, DUE);
    assert_int_equal(executions, 0); /* the signal is saved first */
    pod.release = RENAMED;
    step(branches, "");
    expect_divergence("'renamed'");
    assert_int_equal(executions, 0);
    pod.release = ORIGINAL;
    run(branches, "", "after ");
    expect("/decision", "'succeed'");
    assert_int_equal(executions, 1);
}

static void order(struct hf *f)
{
    if (hf_failed(f, call(f, "card")) && !hf_need(f, call(f, "wallet")))
        return;
    if (!hf_need(f, hf_step(f, "count", count, NULL)) || !hf_need(f, hf_sleep(f, "nap", 0)))
        return;
    hf_publish(f, "paid", "topic", "paid", hf_json(f, "%d", pod.release));
    struct hf_action *ship = call(f, "ship");
    if (hf_failed(f, ship)) {
        hf_publish(f, "sorry", "topic", "sorry", f->input);
        hf_fail(f, "unshipped", NULL);
    }
    hf_succeed(f, ship->value);
}

static void a_retry_keeps_the_history_up_to_the_failure(void **state)
{
    (void)state;
    executions = 0;
    pod.refused = "ship";
    run(order, "", "card paid ship sorry ");
    expect("/journal/2", "{'type':'reset','names':['ship','sorry']}");
    retry("");
    run(order, "", "card ship ");
    expect("/decision", "'succeed'");
    assert_int_equal(executions, 1);
}

static void a_failure_with_a_response_stands_and_changed_messages_are_published(void **state)
{
    (void)state;
    pod.refused = "card";
    run(order, "", "card wallet paid ship ");
    retry("'paid','ship'");
    run(order, "", "wallet ship ");
    retry("'paid','ship'");
    pod.release = 1;
    run(order, "", "wallet paid ship ");
}

static void timed(struct hf *f)
{
    struct hf_action *quote = call(f, "quote");
    struct hf_action *race = hf_first(f, "race", quote, hf_sleep(f, "timer", 1000), NULL);
    if (hf_need(f, race))
        hf_succeed(f, hf_json(f, "%s", race->winner->name));
}

static void a_race_that_failed_is_run_again_with_a_new_timeout(void **state)
{
    (void)state;
    pod.refused = "quote";
    run(timed, "", "quote ");
    expect("/failure/step", "'quote'");
    retry("");
    run(timed, "'now':'2027-01-05T12:00:00Z','as_of':'2027-01-05T12:00:00Z'", "quote ");
    expect("/output", "'quote'");
}

static void falling_back(struct hf *f)
{
    if (hf_need(f, hf_first(f, "race", call(f, "card"), hf_signal(f, "slow", "due", HF_FOREVER),
                            NULL)) &&
        hf_need(f, call(f, "ship")))
        hf_succeed(f, f->input);
}

static void a_retry_does_not_send_a_loser_that_failed_after_the_run(void **state)
{
    (void)state;
    step(falling_back, "");
    assert_string_equal(pod.sent, "card ");
    (void)snprintf(pod.operations, sizeof pod.operations, SETTLED("card", "dispatching", NOON));
    pod.refused = "ship";
    run(falling_back, DUE, "ship ");
    expect("/failure/step", "'ship'");
    retry("'ship'");
    run(falling_back, "'earlier':[{'operations':[" SETTLED("card", "failed_final", NOON) "]}]",
        "ship ");
    expect("/decision", "'succeed'");
}

static void stoppable(struct hf *f)
{
    struct hf_action *stop = hf_signal(f, "stop", "due", HF_FOREVER);
    struct hf_action *month = hf_sleep(f, "month", 1000);
    if (!hf_need(f, hf_signal(f, "paid", "paid", HF_FOREVER)))
        return;
    struct hf_action *race = hf_first(f, "race", month, stop, NULL);
    if (hf_need(f, race))
        hf_succeed(f, hf_json(f, "%s", race->winner->name));
}

#define EVENING "2027-01-04T18:00:00Z"
#define IN_THE_EVENING "'now':'" EVENING "','as_of':'" EVENING "',"

static void a_signal_that_was_consumed_before_a_race_wins_it(void **state)
{
    (void)state;
    run(stoppable, "", "");
    run(stoppable, IN_THE_EVENING "'signals':[" SIGNAL("1", "due", EVENING) "]", "");
    expect("/consume", "['1']");
    run(stoppable, IN_THE_EVENING "'signals':[" SIGNAL("2", "paid", EVENING) "]", "");
    expect("/output", "'stop'");
}

static void announcing(struct hf *f)
{
    for (int i = 0; i < 250; i++)
        hf_publish(f, hf_format(f, "m%d", i), "topic", "m", f->input);
    hf_fail(f, "late", NULL);
}

static void a_run_fails_only_after_all_its_messages(void **state)
{
    (void)state;
    char sent[501] = "";
    for (int i = 0; i < 250; i++)
        APPEND(sent, "m ");
    run(announcing, "", sent);
    expect("/failure/reason", "'late'");
}

static void formatted(struct hf *f)
{
    const char *id = yyjson_get_str(hf_get(call(f, "ship")->value, "/id"));
    if (pod.release == 0)
        hf_call(f, "mail", "tool", hf_json(f, "%s", hf_format(f, "%*d %.1f %s", 3, 1, 2.0, id)),
                NULL);
    else
        (void)hf_json(f, "%s", id);
    call(f, "later");
}

static void a_null_string_is_never_formatted(void **state)
{
    for (int release = 0; release < 2; release++) {
        new_task(state);
        pod.release = release;
        run(formatted, "", "ship ");
        expect_error("the argument of %s is NULL");
    }
}

static void any_allocation_may_fail(void **state)
{
    (void)state;
    pod.refused = "ship";
    run(order, "", "card paid ship sorry ");
    retry("");
    step(order, "");
    static char fields[sizeof pod + 100];
    (void)snprintf(fields, sizeof fields, "'run_id':'retry','journal':[%s],'operations':[%s]",
                   pod.rows, pod.operations);
    allocations = 0;
    invoke(order, fields);
    expect("/intents/0/id", "'ship'");
    for (long n = allocations; ++failing_allocation < n;) {
        allocations = 0;
        invoke(order, fields);
        expect_error("out of memory");
    }
    failing_allocation = -1;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(changes_to_the_past_diverge_and_guarded_ones_apply_later, new_task),
        cmocka_unit_test_setup(an_added_undo_is_registered_before_anything_else, new_task),
        cmocka_unit_test_setup(an_undo_is_added_to_a_run_of_version_1, new_task),
        cmocka_unit_test_setup(a_failed_call_gets_no_undo, new_task),
        cmocka_unit_test_setup(a_removed_undo_diverges_and_a_changed_one_is_kept, new_task),
        cmocka_unit_test_setup(a_guard_can_be_removed_once_old_runs_have_ended, new_task),
        cmocka_unit_test_setup(a_retry_adopts_its_calls_and_is_verified_too, new_task),
        cmocka_unit_test_setup(a_run_of_version_1_continues, new_task),
        cmocka_unit_test_setup(a_step_hides_no_change_behind_it, new_task),
        cmocka_unit_test_setup(a_retry_keeps_the_history_up_to_the_failure, new_task),
        cmocka_unit_test_setup(a_failure_with_a_response_stands_and_changed_messages_are_published,
                               new_task),
        cmocka_unit_test_setup(a_race_that_failed_is_run_again_with_a_new_timeout, new_task),
        cmocka_unit_test_setup(a_retry_does_not_send_a_loser_that_failed_after_the_run, new_task),
        cmocka_unit_test_setup(a_signal_that_was_consumed_before_a_race_wins_it, new_task),
        cmocka_unit_test_setup(a_run_fails_only_after_all_its_messages, new_task),
        cmocka_unit_test(a_null_string_is_never_formatted),
        cmocka_unit_test_setup(any_allocation_may_fail, new_task),
    };
    return cmocka_run_group_tests(tests, NULL, forget);
}
