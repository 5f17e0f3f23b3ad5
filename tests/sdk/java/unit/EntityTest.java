package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static unit.Tasks.assertContains;
import static unit.Tasks.assertFails;

import holdfast.App;
import holdfast.ChildOptions;
import holdfast.FailException;
import holdfast.KafkaRecord;
import holdfast.Task;
import holdfast.Tool;
import holdfast.Undo;
import holdfast.testing.BlockedException;
import holdfast.testing.DivergedException;
import holdfast.testing.Runner;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.LocalDate;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.Test;

class EntityTest {
    record Entry(Object id, int cents) {}

    record Account(List<Integer> entries) {
        static Account of(Integer... cents) {
            return new Account(List.of(cents));
        }
    }

    record Ledger(List<Entry> entries) {}

    record Rich(BigDecimal total, Map<Integer, Set<LocalDate>> days) {}

    private static final Task<Entry, Account> ACCOUNT =
            Task.of("account", Entry.class, Account.class).entity(Account.of()).keyBy("/id");
    private static final Task<Object, Object> UNTYPED = Task.of("account", Object.class, Object.class);

    private final Set<Integer> outage = new HashSet<>(Set.of(20, -1));
    private final App app = new App().entity(ACCOUNT, (ctx, state, entry) -> {
        state.entries().add(entry.cents());
        ctx.sleep(Duration.ofSeconds(1));
        if (outage.contains(entry.cents())) {
            throw new FailException("unavailable");
        }
        return state;
    });

    @Test
    void eachKeyAppliesItsEventsOnceAndInOrder() throws Exception {
        Runner.eachCrash(app, runner -> {
            runner.start(ACCOUNT, new Entry(7, 1));
            runner.start(ACCOUNT, new Entry(true, 2));
            runner.start(ACCOUNT, new Entry("7", 3));
            runner.advance(Duration.ofMinutes(1));
            assertEquals(Account.of(1, 3), runner.entityState(ACCOUNT, 7));
            assertEquals(Account.of(2), runner.entityState(ACCOUNT, true));
            assertEquals(Account.of(), runner.entityState(ACCOUNT, "c"));
        });
    }

    @Test
    void aFailureStopsTheKeyUntilItIsRetriedOrSkipped() {
        var runner = new Runner(app).setEntityState(ACCOUNT, "a", Account.of(1));
        assertFails(runner.start(UNTYPED, Map.of("id", "a", "cents", "many")), "invalid_input", "cents");
        assertFails(runner.start(ACCOUNT, new Entry(null, 1)), "invalid_key", "key_by");
        runner.start(ACCOUNT, new Entry("a", 9)).cancel();
        var first = runner.start(ACCOUNT, new Entry("a", 20));
        var second = runner.start(ACCOUNT, new Entry("a", -1));
        var third = runner.start(ACCOUNT, new Entry("a", 3));
        assertContains(assertThrows(BlockedException.class, third::result).getMessage(), "task-4, which has failed");
        assertEquals(Account.of(5), runner.start(ACCOUNT, new Entry("b", 5)).result());
        outage.remove(20);
        first.retry();
        assertFails(second, "failed", "unavailable");
        second.skip();
        assertEquals(Account.of(1, 20, 3), third.result());
        second.retry();
        assertFails(second, "superseded", "a later event");
        assertEquals(
                Account.of(1, 20, 3, 4),
                runner.start(ACCOUNT, new Entry("a", 4)).result());
        Runner.replay(app, third.history());
        var stateless = third.history().remove(List.of("entity"));
        assertThrows(DivergedException.class, () -> Runner.replay(app, stateless));
    }

    @Test
    void aParentWaitsWhileItsChildStopsAKey() {
        var deposit = Task.of("deposit", Void.class, Account.class);
        var runner = new Runner(app.task(deposit, (ctx, none) -> ctx.child("book", ACCOUNT, new Entry("a", 20))));
        var cancelled = runner.start(deposit, null);
        var skipped = runner.start(deposit, null);
        var retried = runner.start(deposit, null);
        assertContains(assertThrows(BlockedException.class, cancelled::result).getMessage(), "task-1:book has failed");
        cancelled.cancel();
        runner.advance(Duration.ofMinutes(1));
        skipped.calls().get("book").child().skip();
        assertFails(skipped, "child_failed", "book");
        runner.advance(Duration.ofMinutes(1));
        outage.clear();
        var child = retried.calls().get("book").child();
        child.retry();
        assertEquals(Account.of(20), retried.result());
        assertContains(assertThrows(IllegalStateException.class, child::retry).getMessage(), "already applied");
    }

    @Test
    void theStateKeepsItsTypesUnderTheKeyOfARecord() {
        var state = new Rich(new BigDecimal("0.10"), Map.of(1, Set.of(LocalDate.EPOCH)));
        var task = Task.of("rich", Void.class, Rich.class).keyBy("key:/id").entity(state);
        var runner = new Runner(new App()
                .entity(task, (ctx, old, event) -> new Rich(old.total().add(old.total()), old.days())));
        for (int i = 0; i < 2; i++) {
            runner.start(task, null, KafkaRecord.of("{\"id\":1}", null));
        }
        assertEquals(new Rich(new BigDecimal("0.40"), state.days()), runner.entityState(task, 1));
    }

    @Test
    void aNestedValueIsNotDropped() {
        var ledger = Task.of("account", Entry.class, Ledger.class)
                .entity(new Ledger(List.of()))
                .keyBy("/id");
        var runner = new Runner(new App().entity(ledger, (ctx, state, entry) -> state));
        runner.setEntityState(UNTYPED, "a", Map.of("entries", List.of(Map.of("id", 1, "cents", 1, "renamed", 5))));
        assertEquals("failed", runner.start(ledger, new Entry("a", 1)).status());
    }

    @Test
    void anEventIsUndoneOrHoldsARetry() {
        var wallet = Task.of("wallet", Entry.class, Integer.class).entity(100).keyBy("/id");
        var order = Task.of("order", Entry.class, Entry.class);
        var ship = Tool.of("ship", Entry.class, Entry.class);
        for (boolean undoes : List.of(true, false)) {
            App own = new App().entity(wallet, (ctx, state, entry) -> state + entry.cents());
            own.tool(ship, (op, entry) -> entry);
            own.task(order, (ctx, refund) -> {
                var options = undoes ? ChildOptions.DEFAULT.undo(Undo.of(wallet, refund)) : ChildOptions.DEFAULT;
                ctx.child("debit", wallet, new Entry(1, -30), options);
                if (outage.isEmpty()) {
                    return ctx.call("ship", ship, refund);
                } else if (!undoes) {
                    ctx.child("refund", wallet, refund);
                }
                throw new FailException("closed");
            });
            outage.add(30);
            var runner = new Runner(own);
            var run = runner.start(order, new Entry(1, 30));
            assertEquals(100, runner.entityState(wallet, 1));
            outage.clear();
            run.retryFrom("debit");
            assertEquals(undoes ? "succeeded 70" : "running 100", run.status() + " " + runner.entityState(wallet, 1));
        }
    }

    @Test
    void misuseIsRefused() {
        var runner = new Runner(
                new App().entity(ACCOUNT, (ctx, state, entry) -> entry.cents() == 0 ? null : ctx.continueAsNew(entry)));
        assertFails(runner.start(ACCOUNT, new Entry("a", 0)), "invalid_result", "return the next state");
        assertFails(runner.start(ACCOUNT, new Entry("b", 1)), "invalid_use", "cannot continue");
        runner.setEntityState(UNTYPED, "c", Map.of("entries", "text"));
        assertFails(runner.start(ACCOUNT, new Entry("c", 1)), "invalid_state", "entries");
        runner.setEntityState(UNTYPED, "d", Map.of("entries", List.of(), "renamed", 5));
        assertFails(runner.start(ACCOUNT, new Entry("d", 1)), "invalid_state", "renamed");
        assertThrows(IllegalArgumentException.class, () -> new App().task(ACCOUNT, (ctx, entry) -> null));
        assertThrows(IllegalArgumentException.class, () -> new App().entity(UNTYPED.entity(0), (ctx, n, event) -> n));
    }
}
