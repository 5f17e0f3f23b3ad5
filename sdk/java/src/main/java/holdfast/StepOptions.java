package holdfast;

import holdfast.internal.Names;
import java.time.Duration;
import java.util.Objects;

/**
 * How a step is attempted. The delay doubles after each failure, with jitter, up to {@code maxDelay}.
 *
 * @param timeout of each attempt; null for the task's timeout
 * @param undo is sent if the run fails, is cancelled or rolls back; may be null
 */
public record StepOptions(int attempts, Duration delay, Duration maxDelay, Duration timeout, Undo<?> undo) {
    /** Three attempts, one second apart at first and at most one minute. */
    public static final StepOptions DEFAULT = new StepOptions(3, Duration.ofSeconds(1), Duration.ofMinutes(1), null);

    public StepOptions {
        Names.inRange("attempts", attempts, 1, Integer.MAX_VALUE);
        Objects.requireNonNull(delay, "delay");
        Objects.requireNonNull(maxDelay, "maxDelay");
    }

    public StepOptions(int attempts, Duration delay, Duration maxDelay, Duration timeout) {
        this(attempts, delay, maxDelay, timeout, null);
    }

    public StepOptions attempts(int value) {
        return new StepOptions(value, delay, maxDelay, timeout, undo);
    }

    public StepOptions delay(Duration value) {
        return new StepOptions(attempts, value, maxDelay, timeout, undo);
    }

    public StepOptions maxDelay(Duration value) {
        return new StepOptions(attempts, delay, value, timeout, undo);
    }

    public StepOptions timeout(Duration value) {
        return new StepOptions(attempts, delay, maxDelay, value, undo);
    }

    public StepOptions undo(Undo<?> value) {
        return new StepOptions(attempts, delay, maxDelay, timeout, value);
    }
}
