package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Instant;
import java.util.List;
import java.util.Map;

/**
 * Everything about a source's record except its value, which is the task's input.
 *
 * @param timestamp null if the record has none
 * @param key the key's text, or the JSON of a decoded key that is not a string; null if it is absent or binary
 * @param keyBytes the key as it was written, or null
 * @param headers in the producer's order; a name may repeat
 * @param type the full name of the value's Avro type, or else its CloudEvent type, or null
 * @param cloudEvent the attributes of a CloudEvent, such as id and source; otherwise empty
 */
public record KafkaRecord(
        String topic,
        int partition,
        long offset,
        Instant timestamp,
        String key,
        byte[] keyBytes,
        List<Header> headers,
        String type,
        Map<String, String> cloudEvent,
        boolean tombstone) {
    /** A header, whose value may be null. */
    public record Header(String name, byte[] value) {}

    /** Returns a record for a test. The key and the type may be null. */
    public static KafkaRecord of(String key, String type, Header... headers) {
        byte[] bytes = key == null ? null : key.getBytes(UTF_8);
        return new KafkaRecord("", 0, 0, null, key, bytes, List.of(headers), type, Map.of(), false);
    }

    /** Returns the last header with this name, in any case, as UTF-8 text, or null. */
    public String header(String name) {
        byte[] value = null;
        for (Header header : headers) {
            value = header.name().equalsIgnoreCase(name) ? header.value() : value;
        }
        return value == null ? null : new String(value, UTF_8);
    }
}
