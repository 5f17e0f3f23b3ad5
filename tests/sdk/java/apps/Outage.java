package apps;

import holdfast.App;
import holdfast.RetryAfterException;
import holdfast.StepFailedException;
import holdfast.StepOptions;
import holdfast.Task;
import holdfast.Tool;
import holdfast.testing.BlockedException;
import holdfast.testing.Runner;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** apps/outage.py in Java. With an argument, it uses the test runner. */
public final class Outage {
    record None() {}

    static final Duration MOMENT = Duration.ofMillis(1);
    static final StepOptions QUICK = StepOptions.DEFAULT.delay(MOMENT).maxDelay(MOMENT);
    static final Map<String, Integer> TRIES = new ConcurrentHashMap<>();
    static final Tool<None, Integer> LOOK =
            Tool.of("look", None.class, Integer.class).safeToRepeat();
    static final Task<None, Integer> PATIENT =
            Task.of("patient", None.class, Integer.class).option("retry_ms", 10);
    static final Task<None, Integer> FALLBACK = Task.of("fallback", None.class, Integer.class);
    static final Task<None, Integer> BROKEN = Task.of("broken", None.class, Integer.class);

    private Outage() {}

    static int fail(String name, int times) throws IOException {
        if (TRIES.merge(name, 1, Integer::sum) <= times) {
            throw new IOException("the disk is gone");
        }
        return TRIES.get(name);
    }

    static int busy() throws IOException {
        if (TRIES.merge("busy", 1, Integer::sum) <= 4) {
            throw new RetryAfterException(MOMENT, "busy");
        }
        throw new IOException("the disk is gone");
    }

    public static void main(String[] args) throws Exception {
        var app = new App();
        app.tool(LOOK, (op, none) -> fail("tool", 5));
        app.task(PATIENT, (ctx, none) -> {
            int step = ctx.step("read", Integer.class, QUICK, () -> fail("step", 5));
            return step + ctx.call("look", LOOK, none) + fail("task", 5);
        });
        app.task(FALLBACK, (ctx, none) -> {
            try {
                return ctx.step("read", Integer.class, QUICK.attempts(2), Outage::busy);
            } catch (StepFailedException e) {
                return TRIES.get("busy");
            }
        });
        app.task(BROKEN, (ctx, none) -> ctx.step("read", Integer.class, () -> fail("broken", 1_000_000)));
        if (args.length == 0) {
            app.serve();
            return;
        }
        for (var task : List.of(PATIENT, FALLBACK, BROKEN)) {
            try {
                System.out.println(new Runner(app).start(task, new None()).result());
            } catch (BlockedException e) {
                System.out.println(e.getMessage());
            }
        }
    }
}
