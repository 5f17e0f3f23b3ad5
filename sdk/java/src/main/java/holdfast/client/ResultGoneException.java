package holdfast.client;

import holdfast.HoldfastException;

/** The task exists, but neither Kafka nor the API can supply its result. */
public final class ResultGoneException extends HoldfastException {
    private static final long serialVersionUID = 1L;

    ResultGoneException(String detail) {
        super(detail);
    }
}
