package holdfast;

/**
 * Unwinds a task function that must not continue here: its run left the worker's memory, was cancelled or diverged, or
 * the branch lost a race. The run itself may continue later by replay, so this is no reason to undo anything.
 *
 * <p>It is an {@code Error}, so that {@code catch (Exception e)} lets it pass. Catching it changes nothing: every
 * further use of the context throws it again, and the function's result is ignored.
 */
public final class Stopped extends Error {
    private static final long serialVersionUID = 1L;

    public Stopped() {
        super("holdfast stopped this execution of the task; do not catch this", null, false, false);
    }
}
