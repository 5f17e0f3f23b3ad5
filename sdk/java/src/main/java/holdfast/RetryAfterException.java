package holdfast;

import holdfast.internal.Names;
import java.time.Duration;

/** Throw in a task or step to use up one attempt and choose the delay before the next, of up to 366 days. */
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
