package holdfast.client;

import holdfast.HoldfastException;

/** The HTTP API refused a request or did not answer. */
public final class ApiException extends HoldfastException {
    private static final long serialVersionUID = 1L;
    private final int status;
    private final String code;

    ApiException(String detail, int status, String code, Throwable cause) {
        super(detail, cause);
        this.status = status;
        this.code = code;
    }

    /** Returns the HTTP status, or 0 if there was no answer. */
    public int status() {
        return status;
    }

    /** Returns the API's code for the refusal, such as "terminal", or an empty string. */
    public String code() {
        return code;
    }
}
