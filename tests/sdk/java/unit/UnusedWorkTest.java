package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static unit.Tasks.ECHO;
import static unit.Tasks.HOUR;
import static unit.Tasks.TASK;
import static unit.Tasks.app;
import static unit.Tasks.assertContains;

import holdfast.App;
import holdfast.Context;
import holdfast.FailException;
import holdfast.Handle;
import holdfast.RejectedException;
import holdfast.Task;
import holdfast.Tool;
import holdfast.testing.NotModelledException;
import holdfast.testing.Runner;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class UnusedWorkTest {
    private static final Tool<String, String> DECLINE = Tool.of("decline", String.class, String.class);
    private static final Tool<String, String> MAIL =
            Tool.of("mail", String.class, String.class).notice();
    private static final Task<Void, String> BROKEN = Task.of("broken", Void.class, String.class);

    private static String fail() {
        throw new FailException("declined");
    }

    private static Handle<Object> listener(Context ctx) {
        return ctx.start().branch(() -> ctx.signal("never", Object.class));
    }

    private static Object result(Tasks.Body body, boolean waits) {
        App app = app(ctx -> {
            body.run(ctx);
            if (waits) {
                ctx.sleep(HOUR);
            }
            return "done";
        });
        for (var tool : List.of(DECLINE, MAIL)) {
            app.tool(tool, (op, text) -> {
                throw new RejectedException("declined");
            });
        }
        app.task(BROKEN, (ctx, none) -> fail());
        return new Runner(app).start(TASK, null).result();
    }

    @Test
    void lostWorkDoesNotLetTheRunSucceed() {
        Map<String, Tasks.Body> bodies = Map.of(
                "call", ctx -> ctx.start().call("pay", DECLINE, ""),
                "step", ctx -> ctx.start().step("pay", String.class, UnusedWorkTest::fail),
                "child", ctx -> ctx.start().child("pay", BROKEN, null),
                "failed branch", ctx -> ctx.start().branch(() -> ctx.call("pay", DECLINE, "")),
                "unfinished branch", UnusedWorkTest::listener);
        bodies.forEach((name, body) -> {
            for (boolean waits : List.of(true, false)) {
                var refusal = assertThrows(NotModelledException.class, () -> result(body, waits), name);
                assertContains(refusal.getMessage(), "call get() to await it, or detach()");
            }
        });
    }

    @Test
    void otherUnusedWorkDoes() {
        Tasks.Body losers = ctx -> {
            Handle<Object> forgetful = ctx.start().branch(() -> {
                ctx.start().call("pay", DECLINE, "");
                return listener(ctx).get();
            });
            return ctx.race(List.of(forgetful, ctx.start().call("echo", ECHO, "")));
        };
        Map<String, Tasks.Body> bodies = Map.of(
                "successful call", ctx -> ctx.start().call("pay", ECHO, ""),
                "detached call", ctx -> ctx.start().call("pay", DECLINE, "").detach(),
                "notice", ctx -> ctx.start().call("mail", MAIL, ""),
                "branch with a notice", ctx -> ctx.start().branch(() -> ctx.call("mail", MAIL, "")),
                "detached branch", ctx -> listener(ctx).detach(),
                "losers", losers);
        bodies.forEach((name, body) -> assertEquals("done", result(body, true), name));
    }
}
