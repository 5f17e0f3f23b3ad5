package holdfast;

import holdfast.internal.Names;
import java.time.Duration;
import java.util.Objects;

/**
 * How a step is attempted. The delay doubles after each failure, with jitter, up to {@code maxDelay}.
 *
 * @param timeout of each attempt; null for the task's timeout
 */
public record StepOptions(int attempts, Duration delay, Duration maxDelay, Duration timeout) {
    /** Three attempts, one second apart at first and at most one minute. */
    public static final StepOptions DEFAULT = new StepOptions(3, Duration.ofSeconds(1), Duration.ofMinutes(1), null);

    public StepOptions {
        Names.inRange("attempts", attempts, 1, Integer.MAX_VALUE);
        Objects.requireNonNull(delay, "delay");
        Objects.requireNonNull(maxDelay, "maxDelay");
    }

    public StepOptions attempts(int value) {
        return new StepOptions(value, delay, maxDelay, timeout);
    }

    public StepOptions delay(Duration value) {
        return new StepOptions(attempts, value, maxDelay, timeout);
    }

    public StepOptions maxDelay(Duration value) {
        return new StepOptions(attempts, delay, value, timeout);
    }

    public StepOptions timeout(Duration value) {
        return new StepOptions(attempts, delay, maxDelay, value);
    }
}
