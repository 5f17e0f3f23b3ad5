package holdfast;

import com.fasterxml.jackson.databind.JsonNode;
import holdfast.internal.Failures;

/** Tells a client or a test that a task has no output. */
public final class TaskFailedException extends HoldfastException {
    private static final long serialVersionUID = 1L;
    private final String taskId;
    private final String status;
    private final transient JsonNode failure;

    public TaskFailedException(String taskId, String status, JsonNode failure) {
        super("task \"" + taskId + "\" " + status + ": " + Failures.summary(failure));
        this.taskId = taskId;
        this.status = status;
        this.failure = failure;
    }

    public String taskId() {
        return taskId;
    }

    /** Returns "failed", "cancelled" or "rejected". */
    public String status() {
        return status;
    }

    public JsonNode failure() {
        return failure;
    }
}
