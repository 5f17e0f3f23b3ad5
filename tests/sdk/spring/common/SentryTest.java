package common;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.App;
import holdfast.Task;
import holdfast.Tool;
import holdfast.testing.Runner;
import io.sentry.NoOpTransportFactory;
import io.sentry.Sentry;
import io.sentry.SentryEvent;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

class SentryTest {
    record Where(String kind) {}

    private static String fail() throws IOException {
        Sentry.addBreadcrumb("own");
        throw new IOException("gone");
    }

    @Test
    void eachFinalFailureIsReportedOnce() {
        List<SentryEvent> events = new CopyOnWriteArrayList<>();
        Sentry.init(options -> {
            options.setDsn("http://key@127.0.0.1/1");
            options.setTransportFactory(NoOpTransportFactory.getInstance()::create);
            options.setBeforeSend((event, hint) -> events.add(event) ? null : event);
        });
        var task = Task.of("handler", Where.class, String.class);
        var tool = Tool.of("tool", Void.class, String.class);
        var app = new App().task(task, (ctx, where) -> switch (where.kind()) {
            case "step" -> ctx.step("step", String.class, SentryTest::fail);
            case "tool" -> ctx.call("call", tool, null);
            default -> fail();
        });
        app.tool(tool, (op, none) -> fail());
        try {
            // The tool is last, because the runner executes it on the thread whose scope the others copy.
            for (String kind : List.of("step", "handler", "tool")) {
                assertThrows(Throwable.class, new Runner(app).start(task, new Where(kind))::result);
                assertEquals(1, events.size());
                assertEquals(kind, events.get(0).getTag("holdfast." + kind));
                assertEquals(1, events.get(0).getBreadcrumbs().size(), kind);
                assertEquals(IOException.class, events.remove(0).getThrowable().getClass());
            }
        } finally {
            Sentry.close();
        }
    }
}
