package apps;

import holdfast.App;
import holdfast.Task;
import holdfast.Tool;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.concurrent.locks.LockSupport;

/** tests/sdk/apps/fleet.py in Java. */
public final class Fleet {
    record Empty() {}

    private Fleet() {}

    private static long hold(String taskId) throws IOException {
        Path notes = Path.of(System.getenv("D"), taskId + ".notes");
        Files.writeString(notes, "began\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        while (!Files.exists(notes.resolveSibling(taskId + ".go"))) {
            Thread.interrupted(); // like the other languages, it ignores a cancellation
            LockSupport.parkNanos(50_000_000);
        }
        Files.writeString(notes, "returned\n", StandardOpenOption.APPEND);
        return ProcessHandle.current().pid();
    }

    public static void main(String[] args) {
        var app = new App();
        String prefix = System.getenv("PREFIX");
        var send = Tool.of(prefix + "_send", Empty.class, Long.class).timeout(Duration.ofMinutes(2));
        app.tool(send, (op, request) -> hold(op.taskId()));
        app.task(Task.of(prefix + "_step", Empty.class, Long.class), (ctx, input) -> {
            ctx.step("first", Integer.class, () -> 1);
            return ctx.step("hold", Long.class, () -> hold(ctx.taskId()));
        });
        app.task(Task.of(prefix + "_call", Empty.class, Long.class), (ctx, input) -> ctx.call("send", send, input));
        app.serve();
    }
}
