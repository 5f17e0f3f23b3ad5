package apps;

import holdfast.App;
import holdfast.CallFailedException;
import holdfast.Context;
import holdfast.Operation;
import holdfast.RejectedException;
import holdfast.StepOptions;
import holdfast.Task;
import holdfast.Tool;
import holdfast.Undo;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;

/** The tasks of apps/sagas.py in Java. */
public final class Sagas {
    record Order(String id) {}

    record Payment(String id) {}

    private static final Tool<Order, Void> RELEASE = Tool.of("release", Order.class, Void.class);
    private static final Tool<Order, Payment> CHARGE = Tool.of("charge", Order.class, Payment.class);
    private static final Tool<Void, Void> REFUND = Tool.of("refund", Void.class, Void.class);
    private static final Tool<Order, Void> SHIP = Tool.of("ship", Order.class, Void.class);
    private static final Tool<Order, Void> APOLOGIZE = Tool.of("apologize", Order.class, Void.class);

    private Sagas() {}

    private static Path file(Order order, String name) {
        return Path.of(System.getenv("D"), order.id() + "." + name);
    }

    private static boolean fault(Order order, String name) {
        return Files.exists(file(order, name));
    }

    private static void note(Order order, String what) throws IOException {
        Files.writeString(file(order, "effects"), what + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }

    /** Ignores interrupts, as a JDBC call does. */
    private static void hold(Order order, String name) {
        while (fault(order, name)) {
            Thread.interrupted();
            LockSupport.parkNanos(20_000_000);
        }
    }

    private static void reserve(Order order) throws IOException {
        note(order, "reserve");
        if (fault(order, "crash")) {
            Runtime.getRuntime().halt(1);
        } else if (fault(order, "hold")) {
            hold(order, "hold");
            note(order, "reserved");
        }
    }

    private static Void send(Order order, String tool) throws IOException {
        if (fault(order, "refuse-" + tool)) {
            throw new RejectedException("refused");
        }
        note(order, tool);
        return null;
    }

    private static Void refundPayment(String id) throws IOException {
        return send(new Order(id.substring("payment-".length())), "refund");
    }

    static Void refund(Operation op, Void none) throws IOException {
        return refundPayment(op.undone().result(Payment.class).id());
    }

    static void order(Context ctx) {
        var order = new Order(ctx.taskId());
        ctx.step("reserve", Undo.of(RELEASE, order), () -> reserve(order));
        ctx.call("charge", CHARGE, order, Undo.of(REFUND, null));
        ctx.call("ship", SHIP, order);
    }

    static void polite(Context ctx) {
        try {
            order(ctx);
        } catch (CallFailedException e) {
            ctx.rollback();
            ctx.call("apologize", APOLOGIZE, new Order(ctx.taskId()));
        }
    }

    static void parallel(Context ctx) {
        var order = new Order(ctx.taskId());
        ctx.start().step("reserve", StepOptions.DEFAULT.undo(Undo.of(RELEASE, order)), () -> reserve(order));
        if (fault(order, "refuse-ship")) {
            ctx.call("ship", SHIP, order);
        }
        ctx.rollback();
    }

    static void manual(Context ctx) {
        var order = new Order(ctx.taskId());
        ctx.step("reserve", () -> reserve(order));
        try {
            ctx.call("ship", SHIP, order);
        } catch (CallFailedException e) {
            ctx.step("release", () -> {
                note(order, "release");
                hold(order, "hold-release");
            });
            throw e;
        }
    }

    static void cleanup(Context ctx) {
        var order = new Order(ctx.taskId());
        if (!fault(order, "effects")) {
            ctx.call("refund", APOLOGIZE, order);
            throw new IllegalStateException("transient");
        }
        ctx.call("ship", SHIP, order);
    }

    static void drifting(Context ctx) {
        var order = new Order(ctx.taskId() + (fault(new Order(ctx.taskId()), "effects") ? "-b" : ""));
        ctx.step("reserve", Undo.of(RELEASE, order), () -> reserve(order));
        ctx.call("ship", SHIP, order);
    }

    private static void add(App app, String name, Consumer<Context> function) {
        app.task(Task.of(name, Void.class, Void.class), (ctx, none) -> {
            function.accept(ctx);
            return null;
        });
    }

    public static void main(String[] args) {
        var app = new App();
        for (Tool<Order, Void> tool : List.of(RELEASE, SHIP, APOLOGIZE)) {
            app.tool(tool, (op, order) -> send(order, tool.name()));
        }
        app.tool(CHARGE, (op, order) -> {
            send(order, "charge");
            return new Payment("payment-" + order.id());
        });
        app.tool(REFUND, Sagas::refund);
        add(app, "order", Sagas::order);
        add(app, "polite", Sagas::polite);
        add(app, "parallel", Sagas::parallel);
        add(app, "drifting", Sagas::drifting);
        add(app, "manual", Sagas::manual);
        add(app, "cleanup", Sagas::cleanup);
        Tool<Void, Void> lock = Tool.of("lock", Void.class, Void.class);
        app.tool(lock, (op, none) -> {
                    note(new Order(op.taskId()), "lock");
                    return null;
                })
                .compensate(lock.compensation("unlock"), (op, call) -> {
                    note(new Order(op.taskId()), "unlock");
                    return null;
                });
        app.task(Task.of("locked", Void.class, Void.class).option("rollback_on", "failure"), (ctx, none) -> {
            ctx.call("lock", lock, null);
            return ctx.call("ship", SHIP, new Order(ctx.taskId()));
        });
        app.serve();
    }
}
