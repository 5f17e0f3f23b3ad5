package holdfast.client;

import holdfast.Options;
import holdfast.Task;
import java.time.Instant;
import java.util.List;
import java.util.Map;

/** Selects runs for {@link Client#list}. */
public final class RunFilter extends Options<RunFilter> {
    public static final RunFilter ALL = new RunFilter(Map.of());

    private RunFilter(Map<String, Object> values) {
        super(values);
    }

    @Override
    protected RunFilter copy(Map<String, Object> changed) {
        return new RunFilter(changed);
    }

    /** One of "pending", "running", "succeeded", "failed" and "cancelled". */
    public RunFilter status(String status) {
        return with("status", status);
    }

    public RunFilter task(Task<?, ?> task) {
        return with("handler", task.name());
    }

    /** Each is KEY=VALUE, or KEY for any value. */
    public RunFilter labels(String... labels) {
        return with("label", List.of(labels));
    }

    /** Only runs with, or without, a rollback. */
    public RunFilter rolledBack(boolean rolledBack) {
        return with("rolled_back", String.valueOf(rolledBack));
    }

    public RunFilter since(Instant time) {
        return with("since", time.toString());
    }

    public RunFilter until(Instant time) {
        return with("until", time.toString());
    }
}
