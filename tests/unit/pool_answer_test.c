/* What an exec handler may decide, and how what it may not is told. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/clock.h"
#include "pool/handlers/exec_int.h"
#include "pool/handlers/signals_int.h"

#define RUN "0190a000-0000-7000-8000-000000000001"

#define CARD "{\"on_cancel\":\"compensate\",\"compensate_tool\":\"payments\",\"timeout_ms\":5}"

static struct arena *arena;
static struct pool pool;
static struct session session;
static struct plan_tool tools[] = {
    {{"payments", 8}, {"idempotency_key", 15}, {"{\"kind\":\"http\"}", 15}, true},
    {{"card", 4}, {"none", 4}, {CARD, sizeof(CARD) - 1}, false},
};

static int64_t noon(void)
{
    return INT64_C(1764590400) * CLOCK_SECOND;
}

static int set_up(void **state)
{
    (void)state;
    arena = arena_new();
    static const struct config config;
    pool.cfg = &config;
    pool.tools = tools;
    pool.tool_n = COUNT_OF(tools);
    session.pool = &pool;
    session.tenant = SPAN_LIT("acme");
    assert_true(uuid_parse(SPAN_LIT(RUN), &session.run_id));
    session.first_run_id = session.run_id;
    session.signals = SPAN_NULL;
    session.config = NULL;
    atomic_store(&pool.clock_offset_us, 0);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    clock_replace(NULL, NULL);
    arena_free(arena);
    return 0;
}

static struct decision read(const char *line)
{
    struct decision d;
    struct span why;
    session.answer = span_of(line);
    if (!answer_read(&pool, &session, arena, &d, &why))
        fail_msg("%s: %.*s", line, SPAN_ARG(why));
    return d;
}

static void refused(const char *line, const char *words)
{
    struct decision d;
    struct span why;
    session.answer = span_of(line);
    assert_false(answer_read(&pool, &session, arena, &d, &why));
    if (strstr(why.p, words) == NULL)
        fail_msg("\"%s\" is not in: %.*s", words, SPAN_ARG(why));
}

static void same(struct span text, const char *wanted)
{
    if (!span_eq_text(text, wanted))
        fail_msg("%.*s\n is not %s", SPAN_ARG(text), wanted);
}

static void the_plain_decisions(void **state)
{
    (void)state;
    struct decision d = read("{\"decision\":\"continue\",\"checkpoint\":{\"n\":1}}");
    same(d.checkpoint.text, "{\"n\":1}");
    assert_true(d.release);
    assert_true(span_is_null(d.finish));

    d = read("{\"decision\":\"succeed\",\"output\":{\"total\":3}}");
    same(d.finish, "succeeded");
    same(d.output.text, "{\"total\":3}");
    assert_true(span_is_null(d.checkpoint.text)); /* unchanged */

    d = read("{\"decision\":\"fail\",\"failure\":{\"reason\":\"no\"}}");
    same(d.finish, "failed");
    same(d.output.text, "{\"reason\":\"no\"}");

    d = read("{\"decision\":\"fail\",\"retry_after_ms\":5000}");
    assert_true(span_is_null(d.finish));
    assert_false(d.retry_ms.is_null);
    assert_int_equal(d.retry_ms.v, 5000);
    assert_true(d.release);
}

static void a_sleep_is_reckoned_by_the_database(void **state)
{
    (void)state;
    struct decision d = read("{\"decision\":\"sleep\",\"ms\":10000}");
    assert_int_equal(d.wait_ms.v, 10000);
    assert_true(d.wait_until.is_null);
    same(d.wait_mode, "none");
    assert_true(d.release);
    d = read("{\"decision\":\"sleep\",\"until\":\"2025-12-01T12:00:00Z\"}");
    assert_int_equal(d.wait_until.us, noon());
    refused("{\"decision\":\"sleep\"}", "needs \"ms\" or \"until\"");
    refused("{\"decision\":\"sleep\",\"ms\":1,\"until\":\"2025-12-01T12:00:00Z\"}", "not both");
    refused("{\"decision\":\"sleep\",\"ms\":-1}", "from 0");
    refused("{\"decision\":\"sleep\",\"ms\":1e300}", "from 0");
    refused("{\"decision\":\"fail\",\"retry_after_ms\":1e15}", "from 0");
    refused("{\"decision\":\"fail\",\"retry_after_ms\":-1}", "from 0");
    refused("{\"decision\":\"fail\",\"retry_after_ms\":\"NaN\"}", "from 0");
    refused("{\"decision\":\"sleep\",\"until\":\"tomorrow\"}", "a time like");
}

/* Whoever takes the run over asks for the same effect under the same name. */
static void an_identity_has_nothing_of_its_session(void **state)
{
    (void)state;
    static const char pay[] = "{\"decision\":\"plan\",\"intents\":[{\"id\":\"pay\",\"tool\":"
                              "\"payments\",\"request\":{}}]}";
    session.owner = SPAN_LIT("p1/1");
    session.epoch = 1;
    struct fence_intent first = read(pay).intents[0];
    session.owner = SPAN_LIT("p2/9");
    session.epoch = 7;
    session.revision = 3;
    struct fence_intent again = read(pay).intents[0];
    same(first.operation_id, "acme/" RUN "/pay/1");
    same(again.operation_id, "acme/" RUN "/pay/1");
    same(again.external_key, "acme/" RUN "/pay/1");
}

static void intents_become_operations_with_an_identity(void **state)
{
    (void)state;
    struct decision d =
        read("{\"decision\":\"plan\",\"intents\":[{\"id\":\"pay\",\"tool\":\"payments\","
             "\"request\":{\"b\":1,\"a\":2},\"effect_version\":2,\"after_settled\":true}],"
             "\"operations\":[\"acme/x\"],\"wait\":\"any\"}");
    assert_int_equal(d.intent_n, 1);
    same(d.intents[0].operation_id, "acme/" RUN "/pay/2");
    same(d.intents[0].body.text, "{\"a\":2,\"b\":1}");
    same(d.intents[0].capability, "idempotency_key");
    assert_true(d.intents[0].after_settled);
    same(d.wait_mode, "any");
    assert_int_equal(d.wait_n, 2);
    same(d.wait_for[0], "acme/x");
    same(d.wait_for[1], "acme/" RUN "/pay/2");
    assert_true(d.release);

    d = read("{\"decision\":\"plan\",\"wait\":\"none\",\"intents\":[{\"id\":\"pay\",\"tool\":"
             "\"payments\"}]}");
    assert_true(span_is_null(d.wait_mode));
    assert_int_equal(d.wait_n, 0);
    assert_true(d.release);
}

static void a_plan_that_cannot_be_is_told(void **state)
{
    (void)state;
    refused("{\"decision\":\"plan\"}", "names nothing to wait for");
    refused("{\"decision\":\"plan\",\"wait\":\"some\",\"operations\":[\"o\"]}",
            "\"all\", \"any\" or \"none\"");
    refused("{\"decision\":\"plan\",\"wait\":\"none\",\"operations\":[\"o\"]}",
            "waits for no operations");
    refused("{\"decision\":\"plan\",\"intents\":[{\"id\":\"a\",\"tool\":\"payment\"}]}",
            "did you mean \"payments\"");
    refused("{\"decision\":\"plan\",\"intents\":[{\"id\":\"a/b\",\"tool\":\"payments\"}]}",
            "A-Z a-z");
    refused(
        "{\"decision\":\"plan\",\"intents\":[{\"id\":\"a\",\"tool\":\"payments\",\"reqest\":{}}]}",
        "did you mean \"request\"");
    refused("{\"decision\":\"plan\",\"intents\":{}}", "must be an array");
}

static void events_and_detached_operations(void **state)
{
    (void)state;
    struct decision d = read(
        "{\"decision\":\"succeed\",\"events\":[{\"type\":\"invoice.sent\",\"body\":{\"no\":1}}],"
        "\"detach\":[\"acme/x\"]}");
    assert_int_equal(d.event_n, 1);
    same(d.events[0].type, "invoice.sent");
    same(d.events[0].body.text, "{\"no\":1}");
    assert_int_equal(d.detach_n, 1);
    same(d.detach[0], "acme/x");
    same(d.output.text, "{}");
    refused("{\"decision\":\"succeed\",\"events\":[{\"type\":\"x\"}]}", "event 0 needs");
    refused("{\"decision\":\"succeed\",\"events\":[{\"type\":\"a b\",\"body\":{}}]}",
            "event 0: \"type\"");
    refused("{\"decision\":\"succeed\",\"events\":[{\"type\":\"\",\"body\":{}}]}",
            "1 to 64 characters");
    refused("{\"decision\":\"plan\",\"wait\":\"none\"}", "repeat the step forever");
}

static void signals_that_were_shown_are_consumed(void **state)
{
    (void)state;
    session.signals = SPAN_LIT("[{\"signal_id\":\"s1\",\"name\":\"go\",\"payload\":null}]");
    struct decision d = read("{\"decision\":\"continue\"}");
    assert_int_equal(d.consume_n, 1);
    same(d.consume[0], "s1");
}

static void a_consume_list_must_name_signals_of_the_context(void **state)
{
    (void)state;
    refused("{\"decision\":\"continue\",\"consume\":[\"s1\"]}", "item 0 is not");
    session.signals = SPAN_LIT("[{\"signal_id\":\"s1\"}]");
    refused("{\"decision\":\"continue\",\"consume\":[\"s1\",7]}", "item 1 is not");
    refused("{\"decision\":\"continue\",\"consume\":\"s1\"}", "must be an array");
}

static void a_step_that_consumes_the_awaited_signal_sees_no_timeout(void **state)
{
    (void)state;
    static const struct config_handler handler = {.signals = SIGNALS_UNTIL_WAITED};
    session.config = &handler;
    session.signals = SPAN_LIT("[{\"signal_id\":\"s1\"},{\"signal_id\":\"s2\",\"awaited\":true}]");
    session.woke_reason = SPAN_LIT("timeout");
    struct text context CLEANUP(text_free) = TEXT_EMPTY;
    context_write(&session, &context);
    assert_non_null(strstr(context.p, "\"woke_reason\":\"signal\""));
    struct decision d = read("{\"decision\":\"continue\"}");
    assert_int_equal(d.consume_n, 1);
    same(d.consume[0], "s2");
}

static void a_failure_consumes_only_the_awaited_signal(void **state)
{
    (void)state;
    static const struct config_handler waits = {.signals = SIGNALS_UNTIL_WAITED};
    session.signals = SPAN_LIT("[{\"signal_id\":\"s1\"},{\"signal_id\":\"s2\",\"awaited\":true}]");
    assert_int_equal(read("{\"decision\":\"fail\"}").consume_n, 0);
    assert_int_equal(read("{\"decision\":\"succeed\"}").consume_n, 2);
    session.config = &waits;
    assert_int_equal(read("{\"decision\":\"fail\"}").consume_n, 1);
    struct decision d = read("{\"decision\":\"succeed\"}");
    assert_int_equal(d.consume_n, 1);
    same(d.mailbox.text, "{\"offered\":[\"s1\",\"s2\"]}");
}

#define DONE(name) "{\"type\":\"done\",\"kind\":\"signal\",\"name\":\"$signal:" name "\"}"

static void a_retry_reports_the_signals_that_it_keeps_if_it_forgets_any(void **state)
{
    (void)state;
    static const struct config_handler worker = {.kind = HANDLER_WORKER};
    struct session retry = {.config = &worker, .revision = 1};
    struct decision d;
    retry.journal = SPAN_LIT("[{\"run_id\":\"a\",\"entries\":[" DONE("go") "," DONE("go#2") "]}]");
    assert_false(signals_rewind(&retry, arena, &d));
    retry.journal = SPAN_LIT("[{\"run_id\":\"a\",\"entries\":[" DONE("go") "," DONE("go#2")
                             ",{\"type\":\"reset\",\"names\":[\"$signal:go#2\"]}]}]");
    assert_true(signals_rewind(&retry, arena, &d));
    same(d.mailbox.text, "{\"kept\":{\"go\":1}}");
    retry.revision = 2;
    assert_false(signals_rewind(&retry, arena, &d));
}

static void what_is_not_known_is_refused_by_name(void **state)
{
    (void)state;
    refused("{\"decision\":\"suceed\"}", "did you mean \"succeed\"");
    refused("{\"decision\":7}", "is not a decision");
    refused("{\"decision\":\"succeed\",\"outptu\":{}}", "did you mean \"output\"");
    refused("{\"decision\":\"continue\",\"checkpoint\":[]}", "must be an object");
    refused("{\"decision\":\"wait_signal\"}", "needs \"name\"");
    refused("{\"decision\":\"wait_signal\",\"name\":\"a b\"}", "must be 1 to");
    refused("{\"decision\":\"continue\"", "");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static void null_fields_are_absent(void **state)
{
    (void)state;
    struct decision d = read("{\"decision\":\"fail\",\"checkpoint\":null,\"events\":null,"
                             "\"detach\":null,\"consume\":null,\"retry_after_ms\":null}");
    same(d.finish, "failed");
    assert_true(span_is_null(d.checkpoint.text));
    same(read("{\"decision\":\"succeed\",\"output\":null}").output.text, "null");
}

#define CHILD "{\"decision\":\"plan\",\"intents\":[{\"id\":\"a\",\"handler\":\"h\""

static void children_and_combined_waits(void **state)
{
    (void)state;
    struct decision d = read(CHILD "}],\"signals\":[\"x\",\"y\"],\"ms\":5}");
    same(d.wait_for[0], "acme/" RUN "/a/1");
    same(d.wait_signal, "x y");
    assert_int_equal(d.wait_ms.v, 5);
    d = read(CHILD "}],\"signals\":[\"x\"],\"wait\":\"none\"}");
    assert_true(d.intent_n == 1 && d.wait_n == 0);
    refused(CHILD "}],\"signals\":[\"x y\"]}", "signal 0 must be");
    refused(CHILD ",\"input\":[]}]}", "\"input\" must be an object");
    refused(CHILD ",\"priority\":1001}]}", "\"priority\" must be");
    refused(CHILD ",\"concurrency_limit\":2}]}", "needs \"concurrency_key\"");
    refused(CHILD ",\"tool\":\"payments\"}]}", "unknown field \"tool\"");
    refused("{\"decision\":\"continue\",\"journal\":{}}", "must be an array");
    refused("{\"decision\":\"reload\"}", "this one is complete");
}

#define CALL "{\"decision\":\"plan\",\"intents\":[{\"id\":\"pay\",\"tool\":"
#define UNDOS "{\"decision\":\"continue\",\"undos\":"

static void undos_become_operations_that_nothing_waits_for(void **state)
{
    (void)state;
    struct decision d = read(CALL "\"card\",\"undo\":{\"tool\":\"payments\",\"request\":[1]}}],"
                                  "\"undos\":[{\"id\":\"hold.undo\",\"tool\":\"card\"}]}");
    assert_int_equal(d.intent_n, 3);
    assert_int_equal(d.wait_n, 1);
    same(d.intents[0].declaration.text, "{\"timeout_ms\":5}");
    same(d.intents[1].operation_id, "acme/" RUN "/pay.undo/1");
    same(d.intents[1].tool, "holdfast.undo");
    same(d.intents[1].body.text, "[1]");
    assert_non_null(strstr(d.intents[1].declaration.text.p, "\"call\":\"pay\""));
    assert_non_null(strstr(d.intents[2].declaration.text.p, "\"compensate_tool\":\"card\""));
    assert_null(strstr(d.intents[2].declaration.text.p, "\"call\""));
    assert_int_equal(read(CALL "\"holdfast.rollback\"}]}").wait_n, 1);

    refused(CALL "\"holdfast.undo\"}]}", "declares no tool");
    refused(CALL "\"holdfast.rollback\",\"undo\":{\"tool\":\"card\"}}]}", "cannot have an undo");
#define UNDO "{\"decision\":\"continue\",\"undos\":[{\"tool\":\"card\","
    refused(UNDO "\"call\":7}]}", "needs \"id\" or \"call\"");
    refused(UNDO "\"call\":\"a\",\"id\":\"b\"}]}", "\"id\"");
    refused(UNDO "\"id\":\"a\",\"after\":7}]}", "\"after\" must be");
    refused(UNDO "\"id\":\"a\",\"after\":\"a/b\"}]}", "\"after\" must be");
    refused(UNDO "\"id\":\"a\",\"nth\":1}]}", "\"nth\" needs");
    refused(UNDO "\"id\":\"a\",\"after\":\"\",\"nth\":1000001}]}", "\"nth\" needs");
    refused(CALL "\"card\",\"undo\":\"payments\"}]}", "needs \"tool\"");
    refused(CHILD ",\"undo\":{}}]}", "needs \"tool\"");
    refused(CHILD ",\"detached\":true,\"undo\":{}}]}", "a spawned task cannot have an undo");
    refused(UNDOS "{}}", "must be an array");
    refused(UNDOS "[7]}", "needs \"id\"");
    refused(UNDOS "[{\"id\":\"u\",\"tool\":\"none\"}]}", "declares no tool \"none\"");
    refused(UNDOS "[{\"id\":\"u\",\"tool\":\"card\",\"reqest\":1}]}", "did you mean");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(null_fields_are_absent, set_up, tear_down),
        cmocka_unit_test_setup_teardown(children_and_combined_waits, set_up, tear_down),
        CASE(the_plain_decisions),
        CASE(a_sleep_is_reckoned_by_the_database),
        CASE(intents_become_operations_with_an_identity),
        CASE(an_identity_has_nothing_of_its_session),
        CASE(a_plan_that_cannot_be_is_told),
        CASE(events_and_detached_operations),
        CASE(undos_become_operations_that_nothing_waits_for),
        CASE(signals_that_were_shown_are_consumed),
        CASE(a_failure_consumes_only_the_awaited_signal),
        CASE(a_retry_reports_the_signals_that_it_keeps_if_it_forgets_any),
        CASE(a_consume_list_must_name_signals_of_the_context),
        CASE(a_step_that_consumes_the_awaited_signal_sees_no_timeout),
        CASE(what_is_not_known_is_refused_by_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
