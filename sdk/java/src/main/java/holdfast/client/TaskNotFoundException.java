package holdfast.client;

import holdfast.HoldfastException;

/** The task does not exist, was rejected or purged, or its submission is still in Kafka. */
public final class TaskNotFoundException extends HoldfastException {
    private static final long serialVersionUID = 1L;

    TaskNotFoundException(String detail) {
        super(detail);
    }
}
