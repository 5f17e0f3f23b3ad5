package holdfast;

import holdfast.internal.Names;
import java.time.Duration;

/**
 * Throw in a task or step to choose the delay before the next attempt, of up to 366 days.
 * It counts towards an attempt limit, except during a shutdown.
 */
public class RetryAfterException extends HoldfastException {
    private static final long serialVersionUID = 1L;
    private final Duration delay;

    public RetryAfterException(Duration delay, String detail) {
        super(detail);
        Names.inRange("the retry delay in milliseconds", Names.millis(delay), 0, Names.MAX_RETRY_MS);
        this.delay = delay;
    }

    public Duration delay() {
        return delay;
    }
}
