package common;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.App;
import holdfast.Context;
import holdfast.Task;
import holdfast.spring.HoldfastTask;
import holdfast.testing.Runner;
import org.junit.jupiter.api.Test;

class EntityMethodTest {
    record Entry(String account, int cents) {}

    static class Accounts {
        static final Task<Entry, Long> ACCOUNT =
                Task.of("account", Entry.class, Long.class).keyBy("/account").entity(0L);

        @HoldfastTask
        long account(Context ctx, long balance, Entry entry) {
            return balance + entry.cents();
        }
    }

    static class Stateless {
        @HoldfastTask(definedIn = Accounts.class)
        long account(Entry entry) {
            return entry.cents();
        }
    }

    @Test
    void theMethodTakesTheStateAndThenTheEvent() {
        try (var context = StarterTest.start(Accounts.class)) {
            var runner = new Runner(context.getBean(App.class));
            runner.start(Accounts.ACCOUNT, new Entry("a", 1));
            assertEquals(3, runner.start(Accounts.ACCOUNT, new Entry("a", 2)).result());
        }
        var refusal = assertThrows(IllegalStateException.class, () -> StarterTest.start(Stateless.class));
        assertTrue(refusal.getMessage().contains("must take the state"), refusal::getMessage);
    }
}
