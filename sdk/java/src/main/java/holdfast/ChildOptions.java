package holdfast;

import holdfast.internal.Names;
import java.time.Duration;
import java.util.Map;

/** Options of a child task, as in {@code ChildOptions.DEFAULT.maxAttempts(10)}. */
public final class ChildOptions extends Options<ChildOptions> {
    public static final ChildOptions DEFAULT = new ChildOptions(Map.of());

    private ChildOptions(Map<String, Object> values) {
        super(values);
    }

    @Override
    protected ChildOptions copy(Map<String, Object> changed) {
        return new ChildOptions(changed);
    }

    /** From -1000 to 1000; higher goes first. */
    public ChildOptions priority(int priority) {
        return with("priority", priority, -1000, 1000);
    }

    public ChildOptions maxAttempts(int attempts) {
        return with("max_attempts", attempts, 1, 1000);
    }

    public ChildOptions concurrencyKey(String key) {
        return with("concurrency_key", Names.id("the concurrency key", key));
    }

    /** They are added to those of the parent. */
    public ChildOptions labels(Map<String, String> labels) {
        return with("labels", Map.copyOf(labels));
    }

    /** The child fails if it has not ended this long after it was created. */
    public ChildOptions deadline(Duration limit) {
        return with("deadline_ms", Names.millis(limit), 0, Duration.ofDays(366).toMillis());
    }

    /** Only for an event to an entity. A rollback sends the undo if the event was applied. */
    public ChildOptions undo(Undo<?> undo) {
        return with("undo", undo);
    }

    /** A higher version lets a retried task start the child with a changed input under the same name. */
    public ChildOptions effectVersion(int version) {
        return with("effect_version", Names.effectVersion(version));
    }
}
