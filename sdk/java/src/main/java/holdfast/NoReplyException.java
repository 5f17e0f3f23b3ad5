package holdfast;

/** Tells a client or a test that the run ended without replying to a request. */
public final class NoReplyException extends HoldfastException {
    private static final long serialVersionUID = 1L;

    public NoReplyException(String detail) {
        super(detail);
    }
}
