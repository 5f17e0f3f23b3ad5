package holdfast;

/** A signal whose sender waits for a reply. */
public interface SignalRequest<T> {
    T payload();

    /** Records the reply, of at most 250,000 bytes of JSON. Only the first reply counts. */
    void reply(Object value);
}
