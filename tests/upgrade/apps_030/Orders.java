import holdfast.App;
import holdfast.Context;
import holdfast.FailException;
import holdfast.Task;
import holdfast.Tool;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** app.py in Java, written for SDK 0.3.0. Do not adapt it to newer releases. */
public final class Orders {
    record Order(String park) {}

    record Request(String what) {}

    record Payment(String n) {}

    private static final Duration MINUTE = Duration.ofMinutes(1);
    private static final Tool<Request, String> PAY =
            Tool.of("java_pay", Request.class, String.class).timeout(MINUTE);
    private static final Tool<Request, String> WIRE =
            Tool.of("java_wire", Request.class, String.class).timeout(MINUTE).requireApproval();

    private Orders() {}

    public static void main(String[] args) {
        var app = new App();
        app.tool(PAY, (op, request) -> note(op.taskId(), request.what()))
                .compensate(PAY.compensation("java_refund").timeout(MINUTE), (op, call) -> {
                    note(op.taskId(), "refund " + call.result());
                    return null;
                });
        app.tool(WIRE, (op, request) -> note(op.taskId(), request.what()));
        app.task(Task.of("java_order", Order.class, String[].class), Orders::order);
        app.task(Task.of("java_saga", Order.class, String[].class).rollbackOn(Task.Rollback.FAILURE), Orders::order);
        app.serve();
    }

    private static String note(String task, String what) throws IOException {
        Path effects = Path.of(System.getenv("EFFECTS"));
        Files.writeString(effects, task + " " + what + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        return what;
    }

    private static String speak(Context ctx, String what) {
        return ctx.step(what, String.class, () -> {
            ctx.writeChunk(note(ctx.taskId(), what));
            return ctx.runId();
        });
    }

    private static String[] order(Context ctx, Order order) {
        String firstRun = speak(ctx, "open");
        var seen = new ArrayList<>(List.of(ctx.call("pay", PAY, new Request("pay"))));
        ctx.setState("paid");
        switch (order.park()) {
            case "signals", "backlog" -> {
                for (String name : List.of("item", "go", "item", "item", "item")) {
                    seen.add(ctx.signal(name, String.class));
                }
            }
            case "event" -> {
                for (String key : List.of("-late", "-early")) {
                    seen.add(ctx.event("paid", ctx.taskId() + key, Payment.class, Duration.ofDays(30))
                            .n());
                }
            }
            case "approval" -> seen.add(ctx.call("wire", WIRE, new Request("wire")));
            case "stream" -> {
                var question = ctx.request("ask", String.class);
                question.reply(question.payload() + "!");
            }
            case "rollback" -> {
                ctx.signal("go", String.class);
                ctx.call("ship", PAY, new Request("ship"));
                throw new FailException("out of stock");
            }
            default -> {
                if (ctx.runId().equals(firstRun)) {
                    throw new FailException("not yet");
                }
            }
        }
        speak(ctx, "finish");
        seen.add(ctx.call("close", PAY, new Request("close")));
        return seen.toArray(String[]::new);
    }
}
