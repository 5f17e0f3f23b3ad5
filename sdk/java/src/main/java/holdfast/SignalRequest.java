package holdfast;

/** A signal whose sender may be waiting for a reply. */
public interface SignalRequest<T> {
    T payload();

    /** Returns the Kafka record whose value is the payload, or null unless a source sent the signal. */
    default KafkaRecord record() {
        return null;
    }

    /** Records the reply, of at most 250,000 bytes of JSON. Only the first reply counts. */
    void reply(Object value);
}
