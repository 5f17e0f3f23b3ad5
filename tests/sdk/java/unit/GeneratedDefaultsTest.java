package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.App;
import holdfast.Task;
import holdfast.testing.Runner;
import java.time.Duration;
import java.util.Date;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** A replay sees the generated defaults of the first execution. */
class GeneratedDefaultsTest {
    record Line(UUID id) {
        Line {
            id = id == null ? UUID.randomUUID() : id;
        }
    }

    static class Order {
        public Date at = new Date();
        public String currency = "EUR";
        public List<Line> lines;

        public long getAge() {
            return System.nanoTime();
        }

        @Override
        public String toString() {
            return at.getTime() + currency + lines;
        }
    }

    private static final Task<Object, Void> UNTYPED = Task.of("order", Object.class, Void.class);
    private static final Object SENT = Map.of("lines", List.of(Map.of(), Map.of()));

    @Test
    void eachSignalKeepsItsOwn() {
        var seen = new HashSet<String>();
        var app = new App().task(UNTYPED, (ctx, none) -> {
            seen.add(ctx.signal("add", Order.class).toString());
            seen.add(ctx.request("add", Order.class).payload().toString());
            ctx.sleep(Duration.ofHours(1));
            ctx.step("pack", () -> {});
            return null;
        });
        var run = new Runner(app).start(UNTYPED, Map.of());
        run.signal("add", SENT);
        run.signal("add", SENT);
        run.result();
        assertThrows(IllegalStateException.class, () -> run.retryFrom("pack"));
        run.allowSucceeded();
        run.retryFrom("pack");
        run.result();
        assertEquals(2, seen.size(), seen::toString);
        assertFalse(run.history().toString().contains("EUR"));
    }
}
