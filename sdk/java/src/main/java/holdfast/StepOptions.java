package holdfast;

import holdfast.internal.Names;
import java.time.Duration;
import java.util.Objects;

/**
 * How a step is attempted. The delay doubles after each failure, with jitter, up to {@code maxDelay}.
 *
 * @param attempts 0 for as many as the run has
 * @param maxDelay null for one hour
 * @param timeout of each attempt; null for the task's timeout
 * @param undo is sent if the run fails, is cancelled or rolls back; may be null
 */
public record StepOptions(int attempts, Duration delay, Duration maxDelay, Duration timeout, Undo<?> undo) {
    /** As many attempts as the run has, usually without a limit, one second apart at first and at most an hour. */
    public static final StepOptions DEFAULT = new StepOptions(0, Duration.ofSeconds(1), null, null);

    public StepOptions {
        Names.inRange("attempts", attempts, 0, Integer.MAX_VALUE);
        Objects.requireNonNull(delay, "delay");
    }

    public StepOptions(int attempts, Duration delay, Duration maxDelay, Duration timeout) {
        this(attempts, delay, maxDelay, timeout, null);
    }

    public StepOptions attempts(int value) {
        Names.inRange("attempts", value, 1, Integer.MAX_VALUE);
        return new StepOptions(value, delay, maxDelay, timeout, undo);
    }

    public StepOptions delay(Duration value) {
        return new StepOptions(attempts, value, maxDelay, timeout, undo);
    }

    /** Returns the chosen longest delay, or one hour. */
    @Override
    public Duration maxDelay() {
        return maxDelay == null ? Duration.ofHours(1) : maxDelay;
    }

    public StepOptions maxDelay(Duration value) {
        return new StepOptions(attempts, delay, value, timeout, undo);
    }

    /** Returns these options with the given values in place of those that were not chosen. */
    public StepOptions orElse(int defaultAttempts, Duration defaultMaxDelay) {
        return new StepOptions(
                attempts == 0 ? defaultAttempts : attempts,
                delay,
                maxDelay == null ? defaultMaxDelay : maxDelay,
                timeout,
                undo);
    }

    public StepOptions timeout(Duration value) {
        return new StepOptions(attempts, delay, maxDelay, value, undo);
    }

    public StepOptions undo(Undo<?> value) {
        return new StepOptions(attempts, delay, maxDelay, timeout, value);
    }
}
