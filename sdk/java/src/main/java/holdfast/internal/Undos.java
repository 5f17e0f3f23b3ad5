package holdfast.internal;

import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** Registers the undos of steps, and requests rollbacks. Its methods need the run's lock. */
final class Undos {
    private static final String ROLLBACK_TOOL = "holdfast.rollback";

    private final Run run;
    private final List<Pending<?>> steps = new ArrayList<>();
    private Action<Void> rollback;
    private int rollbacks;

    Undos(Run run) {
        this.run = run;
    }

    boolean isRollingBack() {
        return rollback != null && !rollback.done;
    }

    /** {@code undo} has "tool" and "request". */
    void register(Branch<?> branch, Action<?> step, ObjectNode undo) {
        Action<?> action = run.replay.create(branch, "undo", Names.operation(step.name + ".undo"));
        run.replay.start(
                action, step.name, "undos", Json.object("id", action.name).setAll(undo));
        steps.add(step);
    }

    /** Waits for the steps that have an undo, then returns the call that ends with the rollback. */
    Action<Void> requestRollback(Branch<?> branch) {
        while (steps.stream().anyMatch(step -> !step.done)) {
            run.branches.await(branch, List.copyOf(steps), true);
        }
        steps.clear();
        if (!isRollingBack()) {
            rollback = run.replay.create(branch, "call", ROLLBACK_TOOL + ":" + ++rollbacks);
            run.replay.addCall(
                    rollback, new Request(Json.object("tool", ROLLBACK_TOOL, "request", Json.object())), Map.of());
        }
        return rollback;
    }
}
