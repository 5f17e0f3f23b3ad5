package apps;

import holdfast.App;
import holdfast.Context;
import holdfast.FailException;
import holdfast.SignalRequest;
import holdfast.StepOptions;
import holdfast.Task;
import holdfast.Tool;
import holdfast.testing.Runner;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.logging.Level;
import java.util.logging.Logger;

/** The worker of ClientTest and test_worker.py. $CODE selects a version of its code. */
public final class Shop {
    /** Values that JSON libraries tend to alter. */
    public record Exact(
            long id, BigDecimal total, BigInteger huge, byte[] data, Instant at, OffsetDateTime local, String text) {}

    /** The input of most tasks. */
    public record Key(String key) {}

    record Charge(int cents, Set<String> tags) {}

    record Order(String card) {}

    record Receipt(String id, long cents) {}

    public static final Task<Exact, Exact> ECHO = Task.of("echo", Exact.class, Exact.class);
    public static final Task<Key, String> ASK = Task.of("ask", Key.class, String.class);
    public static final Task<Key, String> MEND = Task.of("mend", Key.class, String.class);

    public static final Task<Void, Void> CHAT = Task.of("chat", Void.class, Void.class);

    public static final Task<Key, Key> GUARDED = Task.of("guarded", Key.class, Key.class);
    public static final Tool<Key, Key> WIRE = Tool.of("wire", Key.class, Key.class)
            .requireApproval(Duration.ofHours(1))
            .timeout(Duration.ofMinutes(1));

    private static final String CODE = System.getenv().getOrDefault("CODE", "");
    private static final String TOPIC = System.getenv().getOrDefault("TOPIC", "mended");
    private static final Tool<Exact, Exact> REFLECT =
            Tool.of("reflect", Exact.class, Exact.class).timeout(Duration.ofMinutes(1));
    private static final Tool<Charge, Receipt> CHARGE =
            Tool.of("charge", Charge.class, Receipt.class).timeout(Duration.ofMinutes(1));

    private Shop() {}

    private static void note(String text) throws IOException {
        Files.writeString(
                Path.of(System.getenv("D"), "notes"),
                text + "\n",
                StandardOpenOption.CREATE,
                StandardOpenOption.APPEND);
    }

    public static void main(String[] args) throws IOException {
        System.out.println("a banner on stdout");
        var app = new App();
        app.tool(REFLECT, (op, value) -> value);
        var text = Tool.of("text", String.class, String.class).timeout(Duration.ofMinutes(1));
        app.tool(text, (op, value) -> value);
        app.task(ECHO, (ctx, input) -> {
            // A request need not be an object.
            if (!ctx.call("text", text, input.text()).equals(input.text()) || ctx.call("null", text, null) != null) {
                throw new FailException("a request arrived changed");
            }
            return ctx.call("reflect", REFLECT, ctx.step("keep", Exact.class, () -> input));
        });
        app.task(ASK, (ctx, input) -> input.key() + " " + ctx.signal("answer", String.class));
        app.task(CHAT, (ctx, none) -> {
            ctx.step("write", () -> List.of("a", "\u2028b\n").forEach(ctx::writeChunk));
            ctx.setState(new Key("asking"));
            SignalRequest<Long> request = ctx.request("negate", Long.class);
            request.reply(-request.payload());
            return ctx.signal("end", Void.class);
        });
        app.tool(WIRE, (op, key) -> key);
        app.task(GUARDED, (ctx, key) -> ctx.call("wire", WIRE, key));
        app.task(MEND, (ctx, input) -> {
            ctx.publish(TOPIC, input.key(), Map.of("a", 1, "b", 2, "c", 3, "d", 4), Map.of("raw", new byte[] {-1, 0}));
            ctx.step(
                    "check",
                    StepOptions.DEFAULT.attempts(1),
                    () -> Files.size(Path.of(System.getenv("D"), input.key())));
            ctx.publish(TOPIC, input.key(), null);
            return "mended";
        });
        app.tool(CHARGE, (op, charge) -> {
                    note("charge " + charge.cents());
                    if (charge.cents() < 0) {
                        throw new IOException("connection reset");
                    }
                    return new Receipt("r1", charge.cents());
                })
                .compensate(CHARGE.compensation("refund").timeout(Duration.ofMinutes(1)), (op, call) -> {
                    note("refund " + call.request().cents() + " "
                            + call.result().id());
                    return null;
                });
        app.task(Task.of("order", Order.class, String.class).rollbackOn(Task.Rollback.FAILURE), Shop::order);
        app.task(
                Task.of("doubt", Void.class, Receipt.class),
                (ctx, none) -> ctx.call("pay", CHARGE, new Charge(-1, Set.of())));
        app.task(
                Task.of("threads", Void.class, String.class),
                (ctx, none) -> ctx.step(
                        "look", String.class, () -> Thread.currentThread().toString()));
        if (args.length > 0) {
            Runner.replay(app, Path.of(args[0]));
        } else {
            app.serve();
        }
    }

    private static String order(Context ctx, Order input) {
        System.out.println("before");
        ctx.step(CODE.equals("step") ? "estimate" : "quote", () -> System.out.println("in the step"));
        ctx.call("pay", CHARGE, new Charge(CODE.equals("cents") ? 6 : 5, Set.of("a", "b", "c", "d", "e", "f")));
        Logger.getLogger("shop").log(Level.SEVERE, "between", new IOException("caught"));
        String answer = ctx.signal("answer", String.class);
        System.out.println("after");
        if (answer.equals("no")) {
            throw new FailException("refused");
        }
        return input.card();
    }
}
