import holdfast.App;
import holdfast.Context;
import holdfast.Operation;
import holdfast.RejectedException;
import holdfast.Task;
import holdfast.Tool;
import holdfast.Undo;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.List;

/** app.py in Java, written for SDK 0.4.0. Do not adapt it to newer releases. */
public final class Orders {
    record Order(String park, String key) {}

    record Request(String what) {}

    private static final Tool<Request, String> PAY = tool("java_pay");
    private static final Tool<Request, String> SHIP = tool("java_ship");
    private static final Tool<Request, String> UNDO = tool("java_undo");

    private Orders() {}

    public static void main(String[] args) {
        var app = new App();
        List.of(PAY, SHIP, UNDO).forEach(tool -> app.tool(tool, Orders::act));
        app.task(Task.of("java_order", Order.class, String.class), Orders::order);
        app.task(Task.of("java_queue", Order.class, String.class).keyBy("/key").ordered(), Orders::order);
        app.serve();
    }

    private static Tool<Request, String> tool(String name) {
        return Tool.of(name, Request.class, String.class).timeout(Duration.ofMinutes(1));
    }

    private static String act(Operation op, Request request) throws IOException {
        String effects = System.getenv("EFFECTS");
        if (Files.exists(Path.of(effects + "." + op.taskId() + "." + request.what()))) {
            throw new RejectedException("closed");
        }
        String line = op.taskId() + " " + request.what() + "\n";
        Files.writeString(Path.of(effects), line, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        return request.what();
    }

    private static String order(Context ctx, Order order) {
        if (order.park().equals("waiting")) {
            ctx.signal("go", String.class);
        }
        String name = ctx.step("name", String.class, () -> "pay-" + ctx.runId());
        if (order.park().equals("undoing")) {
            ctx.call("reserve", PAY, new Request("reserve"), Undo.of(UNDO, new Request("release")));
            ctx.call(name, PAY, new Request("pay"), Undo.of(UNDO, new Request("refund")));
        } else {
            ctx.call(name, PAY, new Request("pay"));
        }
        if (order.park().equals("continued")) {
            return ctx.continueAsNew(new Order("waiting", order.key()));
        }
        return ctx.call("ship", SHIP, new Request("ship"));
    }
}
