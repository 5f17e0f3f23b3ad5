import holdfast.App;
import holdfast.Task;
import holdfast.Tool;
import java.util.Map;

/** The tasks of {@code bench/run effects}, as in effects_app.py. */
public final class EffectsApp {
    private EffectsApp() {}

    public static void main(String[] args) {
        var app = new App();
        var effect = Tool.of("effect", Void.class, Void.class);
        app.tool(effect, (op, none) -> null);
        for (int count : new int[] {0, 1, 3, 51, 510}) {
            app.task(Task.of("calls" + count, Void.class, Void.class), (ctx, none) -> {
                for (int n = 0; n < count; n++) {
                    ctx.call("c" + n, effect, null);
                }
                return null;
            });
            app.task(Task.of("steps" + count, Void.class, Void.class), (ctx, none) -> {
                for (int n = 0; n < count; n++) {
                    ctx.step("work", () -> {});
                }
                return null;
            });
        }
        var post = Tool.of("post", Object.class, Object.class);
        app.task(Task.of("posts3", Void.class, Void.class), (ctx, none) -> {
            for (int n = 0; n < 3; n++) {
                ctx.call("c" + n, post, Map.of());
            }
            return null;
        });
        app.serve();
    }
}
