package holdfast;

import java.time.Duration;
import java.util.Objects;

/** Throw in a tool if this attempt definitely had no effect. The call is sent again, whatever its capability. */
public class NotSentException extends HoldfastException {
    private static final long serialVersionUID = 1L;
    private final Duration retryAfter;

    public NotSentException(String detail) {
        this(detail, Duration.ZERO);
    }

    public NotSentException(String detail, Duration retryAfter) {
        super(detail);
        this.retryAfter = Objects.requireNonNull(retryAfter, "retryAfter");
    }

    public Duration retryAfter() {
        return retryAfter;
    }
}
