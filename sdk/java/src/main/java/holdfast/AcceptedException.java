package holdfast;

import holdfast.internal.Names;
import java.time.Duration;
import java.util.Objects;

/**
 * Throw in a tool or lookup if the remote system has the request and has not finished it. The call stays unknown until
 * a lookup, a completion or an operator settles it.
 */
public class AcceptedException extends HoldfastException {
    private static final long serialVersionUID = 1L;
    private final String remoteId;
    private final Duration retryAfter;

    public AcceptedException(String remoteId) {
        this(remoteId, Duration.ZERO);
    }

    /**
     * Also delays the next lookup.
     *
     * @param remoteId null, or up to 1,000 characters that later lookups receive
     * @param retryAfter the least time until the next lookup
     */
    public AcceptedException(String remoteId, Duration retryAfter) {
        super("accepted");
        Names.inRange("the length of remoteId", remoteId == null ? 0 : remoteId.length(), 0, 1000);
        this.remoteId = remoteId;
        this.retryAfter = Objects.requireNonNull(retryAfter, "retryAfter");
    }

    public String remoteId() {
        return remoteId;
    }

    public Duration retryAfter() {
        return retryAfter;
    }
}
