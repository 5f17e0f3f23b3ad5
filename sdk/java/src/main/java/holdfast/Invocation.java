package holdfast;

/**
 * The function that a middleware is wrapping.
 *
 * @param traceparent the W3C trace context, or null
 * @param operation null except for a tool or lookup
 */
public record Invocation(
        Kind kind, String name, String tenantId, String taskId, String runId, String traceparent, Operation operation) {
    /** The kinds of function. */
    public enum Kind {
        TASK,
        STEP,
        TOOL,
        LOOKUP
    }
}
