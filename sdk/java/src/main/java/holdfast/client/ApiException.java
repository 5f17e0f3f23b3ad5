package holdfast.client;

import holdfast.HoldfastException;

/** The HTTP API refused a request or did not answer. */
public final class ApiException extends HoldfastException {
    private static final long serialVersionUID = 1L;
    private final int status;

    ApiException(String detail, int status, Throwable cause) {
        super(detail, cause);
        this.status = status;
    }

    /** Returns the HTTP status, or 0 if there was no answer. */
    public int status() {
        return status;
    }
}
