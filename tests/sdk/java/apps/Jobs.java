package apps;

import holdfast.App;
import holdfast.Context;
import holdfast.RetryAfterException;
import holdfast.StepOptions;
import holdfast.Task;
import holdfast.TaskFailedException;
import holdfast.testing.Runner;
import java.io.FileWriter;
import java.io.IOException;
import java.time.Duration;

/** tests/sdk/apps/jobs.py in Java. */
public final class Jobs {
    record None() {}

    private Jobs() {}

    private static Task<None, String> task(String name) {
        return Task.of(name, None.class, String.class);
    }

    private static String note(String taskId, Object text) throws IOException {
        try (var notes = new FileWriter(System.getenv("D") + "/" + taskId + ".notes", true)) {
            notes.write(text + "\n");
        }
        return "done";
    }

    private static String deliver(Context ctx) throws IOException {
        note(ctx.taskId(), ctx.attempt() + " " + ctx.isLastAttempt());
        throw new RetryAfterException(Duration.ofMillis(1));
    }

    public static void main(String[] args) {
        var app = App.withDefaults("0.7");
        app.task(task("deliver").maxAttempts(3), (ctx, none) -> deliver(ctx));
        app.task(task("deliver_step"), (ctx, none) -> ctx.step("post", String.class, StepOptions.DEFAULT.attempts(3), () -> deliver(ctx)));
        if (args.length == 0) {
            app.serve();
        }
        for (String name : args) {
            try {
                System.out.println(new Runner(app).start(task(name), new None(), name).result());
            } catch (TaskFailedException e) {
                System.out.println("failed");
            }
        }
    }
}
