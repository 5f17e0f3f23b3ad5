import holdfast.App;
import holdfast.CallFailedException;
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

/** app.py in Java, written for SDK 0.9.0. Do not adapt it to newer releases. */
public final class Orders {
    record Order(String task, boolean undo, boolean cleans, boolean waits) {}

    record Request(String what) {}

    private static final Tool<Request, String> PAY = tool("java_pay");
    private static final Tool<Request, String> SHIP = tool("java_ship");
    private static final Tool<Request, String> REFUND = tool("java_refund");

    private Orders() {}

    public static void main(String[] args) {
        var app = new App();
        List.of(PAY, SHIP, REFUND).forEach(tool -> app.tool(tool, Orders::call));
        app.task(Task.of("java_order", Order.class, String.class), Orders::order);
        app.serve();
    }

    private static Tool<Request, String> tool(String name) {
        return Tool.of(name, Request.class, String.class).timeout(Duration.ofMinutes(1));
    }

    private static String act(String task, String what) throws IOException {
        String effects = System.getenv("EFFECTS");
        if (Files.exists(Path.of(effects + "." + task + "." + what))) {
            throw new IOException("closed");
        }
        String line = task + " " + what + "\n";
        Files.writeString(Path.of(effects), line, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        return what;
    }

    private static String call(Operation op, Request request) {
        try {
            return act(op.taskId(), request.what());
        } catch (IOException error) {
            throw new RejectedException(error.getMessage());
        }
    }

    private static String order(Context ctx, Order order) {
        ctx.step("draw", String.class, () -> act(order.task(), "draw"));
        if (order.undo()) {
            ctx.call("pay", PAY, new Request("pay"), Undo.of(REFUND, new Request("refund")));
        } else {
            ctx.call("pay", PAY, new Request("pay"));
        }
        ctx.step("pack", String.class, () -> act(order.task(), "pack"));
        String shipped;
        try {
            shipped = ctx.call("ship", SHIP, new Request("ship"));
        } catch (CallFailedException failure) {
            if (order.cleans()) {
                ctx.step("java_refund", String.class, () -> act(order.task(), "cleanup"));
            }
            if (order.waits()) {
                ctx.signal("go", String.class);
            }
            throw failure;
        }
        if (order.waits()) {
            ctx.signal("go", String.class);
        }
        return shipped;
    }
}
