package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static unit.Tasks.assertFails;
import static unit.Tasks.start;

import holdfast.App;
import holdfast.Task;
import holdfast.testing.Runner;
import java.util.List;
import org.junit.jupiter.api.Test;

class ContinuationTest {
    record Turn(int n) {}

    private static final Task<Turn, Integer> TALK = Task.of("talk", Turn.class, Integer.class);

    @Test
    void repliesStateAndChunksSpanTheLinks() throws Exception {
        var app = new App().task(TALK, (ctx, turn) -> {
            var request = ctx.request("ask", String.class);
            if (request.payload().equals("stop")) {
                return turn.n();
            }
            ctx.step("say", () -> ctx.writeChunk(request.payload()));
            ctx.setState(turn.n() + 1);
            request.reply(turn.n() + 1);
            return ctx.continueAsNew(new Turn(turn.n() + 1));
        });
        Runner.eachCrash(app, runner -> {
            var run = runner.start(TALK, new Turn(0));
            assertEquals(1, run.request("ask", "a", Integer.class));
            assertEquals(2, run.request("ask", "b", Integer.class));
            assertEquals(2, run.state().asInt());
            assertEquals(
                    List.of("say", "say@2"),
                    run.chunks().stream().map(chunk -> chunk.step()).toList());
            run.signal("ask", "stop");
            assertEquals(2, run.result());
        });
    }

    @Test
    void catchingItFailsTheRun() {
        var run = start(ctx -> {
            try {
                return ctx.continueAsNew(null);
            } catch (Error e) {
                return null;
            }
        });
        assertFails(run, "invalid_use", "returned after continueAsNew");
    }
}
