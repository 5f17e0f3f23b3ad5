package holdfast.client;

import holdfast.Options;
import holdfast.internal.Names;
import java.time.Instant;
import java.util.Map;

/** Options of a submission, as in {@code SubmitOptions.DEFAULT.taskId("order-42").priority(1)}. */
public final class SubmitOptions extends Options<SubmitOptions> {
    public static final SubmitOptions DEFAULT = new SubmitOptions(Map.of());

    /** What becomes of a submission whose task ID has been used. */
    public enum Dedup {
        /** It is a duplicate, or with another input or start time a conflict. */
        TASK_ID,
        /** It runs the task again. */
        NONE
    }

    /** What becomes of a submission while the task has an active run. */
    public enum OnActive {
        REJECT,
        CANCEL_PREVIOUS,
        /** It gets the result of that run, and its own input is discarded. */
        JOIN
    }

    private SubmitOptions(Map<String, Object> values) {
        super(values);
    }

    @Override
    protected SubmitOptions copy(Map<String, Object> changed) {
        return new SubmitOptions(changed);
    }

    /** 1 to 200 printable characters. */
    public SubmitOptions taskId(String id) {
        return with("task_id", Names.id("task ID", id));
    }

    /** From -1000 to 1000; higher goes first. */
    public SubmitOptions priority(int priority) {
        return with("priority", priority, -1000, 1000);
    }

    public SubmitOptions maxAttempts(int attempts) {
        return with("max_attempts", attempts, 1, 1000);
    }

    public SubmitOptions notBefore(Instant time) {
        return with("not_before", time.toString());
    }

    public SubmitOptions deadline(Instant time) {
        return with("deadline", time.toString());
    }

    public SubmitOptions concurrencyKey(String key) {
        return with("concurrency_key", Names.id("the concurrency key", key));
    }

    public SubmitOptions concurrencyLimit(int runs) {
        return with("concurrency_limit", runs, 1, 1_000_000);
    }

    /** The default is {@code TASK_ID}, unless there is an {@link #onActive}. */
    public SubmitOptions dedup(Dedup mode) {
        return with("dedup", mode);
    }

    /**
     * Without an active run, {@code CANCEL_PREVIOUS} and {@code JOIN} start a new one. With {@code REJECT}, a used task
     * ID is a conflict unless there is a {@link #dedup}.
     */
    public SubmitOptions onActive(OnActive policy) {
        return with("on_active", policy);
    }

    public SubmitOptions labels(Map<String, String> labels) {
        return with("labels", Map.copyOf(labels));
    }

    /** A W3C trace context, which is copied to everything that the task causes. */
    public SubmitOptions traceparent(String traceparent) {
        return with("traceparent", traceparent);
    }

    /** Makes {@link Client#signalOrStart} safe to resend. */
    public SubmitOptions signalId(String id) {
        return with("signal_id", Names.id("signal ID", id));
    }
}
