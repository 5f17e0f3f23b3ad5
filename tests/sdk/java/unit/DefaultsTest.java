package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.App;
import holdfast.Task;
import holdfast.testing.Runner;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class DefaultsTest {
    @Test
    void theLastDefaultsAreAcceptedAndChangeNothing() {
        var task = Task.of("flaky", Void.class, Integer.class);
        for (App app : List.of(new App(), App.withDefaults("0.7"))) {
            var attempts = new AtomicInteger();
            app.task(task, (ctx, none) -> {
                if (attempts.incrementAndGet() < 5) {
                    throw new IllegalStateException("outage");
                }
                return attempts.get();
            });
            assertEquals(5, new Runner(app).start(task, null).result());
        }
    }

    @Test
    void earlierDefaultsAreRefused() {
        var refusal = assertThrows(IllegalArgumentException.class, () -> App.withDefaults("0.5"));
        assertTrue(refusal.getMessage().contains("\"0.5\" is no longer supported; follow \"Upgrading to 0.10.0\""));
    }
}
