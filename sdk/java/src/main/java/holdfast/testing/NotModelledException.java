package holdfast.testing;

import holdfast.HoldfastException;

/** On a pod, the result would depend on an option that the runner does not model; see {@link Runner#ignoreOptions}. */
public final class NotModelledException extends HoldfastException {
    private static final long serialVersionUID = 1;

    NotModelledException(String message) {
        super(message);
    }
}
