import holdfast.App;
import holdfast.Handle;
import holdfast.Task;
import holdfast.Tool;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** app.py in Java, written for SDK 0.6.0. Do not adapt it to newer releases. */
public final class Orders {
    record Request(int n) {}

    private static final int PHOTOS = 20;
    private static final Task<Request, Integer> PHOTO = Task.of("java_photo", Request.class, Integer.class);
    private static final Tool<Request, String> PAY = Tool.of("java_pay", Request.class, String.class)
            .idempotencyKey(Duration.ofHours(23))
            .timeout(Duration.ofMinutes(1));

    private Orders() {}

    public static void main(String[] args) {
        var app = App.withDefaults("0.6");
        app.tool(PAY, (op, request) -> act(op.taskId()));
        app.task(PHOTO, (ctx, request) -> {
            ctx.signal("go", String.class);
            return request.n();
        });
        app.task(Task.of("java_failing", Request.class, String.class), (ctx, request) -> {
            String task = ctx.taskId();
            return ctx.step("act", String.class, () -> act(task));
        });
        app.task(Task.of("java_paying", Request.class, String.class), (ctx, request) -> ctx.call("pay", PAY, request));
        app.task(Task.of("java_album", Request.class, Object.class), (ctx, request) -> {
            List<Handle<Integer>> children = new ArrayList<>();
            for (int n = 0; n < PHOTOS; n++) {
                children.add(ctx.start().child("photo:" + n, PHOTO, new Request(n)));
            }
            return ctx.all(children);
        });
        app.serve();
    }

    private static String act(String task) throws IOException {
        String effects = System.getenv("EFFECTS");
        if (Files.exists(Path.of(effects + ".outage"))) {
            throw new IOException("unavailable");
        }
        Files.writeString(Path.of(effects), task + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        return task;
    }
}
