package holdfast;

import java.util.Objects;

/**
 * A tool call that undoes a step or call in a rollback. It is registered before the work starts. The undo of a step
 * must tolerate that the step had no effect. That of a call finds the call in {@link Operation#undone}.
 *
 * @param <I> the tool's request
 */
public record Undo<I>(Tool<I, ?> tool, I request) {
    public Undo {
        Objects.requireNonNull(tool, "tool");
    }

    public static <I> Undo<I> of(Tool<I, ?> tool, I request) {
        return new Undo<>(tool, request);
    }

    /** Returns an undo that sends an event to an entity, usually for {@link ChildOptions#undo}. */
    public static <I> Undo<I> of(Task<I, ?> entity, I event) {
        return new Undo<>(Tool.forEvents(entity), event);
    }
}
