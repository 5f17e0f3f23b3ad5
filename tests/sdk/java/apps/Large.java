package apps;

import holdfast.App;
import holdfast.Task;
import holdfast.Tool;
import holdfast.client.Client;
import holdfast.testing.Runner;
import java.time.Duration;

/** The tasks and checks of large.py in Java. */
public final class Large {
    record Value(String text, boolean last) {}

    record Size(int size) {}

    private Large() {}

    private static void same(String expected, String actual) {
        if (!expected.equals(actual)) {
            throw new IllegalStateException("the value differs");
        }
    }

    public static void main(String[] args) throws Exception {
        var app = new App();
        var mirror = Tool.of("mirror", Value.class, Value.class).timeout(Duration.ofMinutes(2));
        var inflate = Tool.of("inflate", Size.class, String.class).timeout(Duration.ofMinutes(2));
        var echo = Task.of("echo", Value.class, Value.class);
        var tour = Task.of("tour", Value.class, Value.class);
        app.tool(mirror, (op, value) -> value);
        app.tool(inflate, (op, request) -> "x".repeat(request.size()));
        app.task(echo, (ctx, value) -> value);
        app.task(tour, (ctx, input) -> {
            if (input.last()) {
                return input;
            }
            Value value =
                    ctx.child("echo", echo, ctx.call("mirror", mirror, ctx.step("copy", Value.class, () -> input)));
            same(value.text(), ctx.signal("photo", String.class));
            return ctx.continueAsNew(new Value(value.text(), true));
        });
        app.task(
                Task.of("fetch", Size.class, Integer.class),
                (ctx, input) -> ctx.call("inflate", inflate, input).length());
        if (args.length == 0) {
            app.serve();
            return;
        }
        String text = "\"é".repeat(Integer.parseInt(args[0]) / 4);
        var run = new Runner(app).start(tour, new Value(text, false));
        run.signal("photo", text);
        same(text, run.result().text());
        try (var client = Client.create()) {
            var submission = client.submit(tour, new Value(text, false));
            client.signal(submission.taskId(), "photo", text);
            same(text, submission.result().text());
        }
    }
}
