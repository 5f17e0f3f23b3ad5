import java.util.Map;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/** A broker policy that, like a managed service, forbids choosing the segment size. */
public class FixedSegments implements CreateTopicPolicy {
    public void validate(RequestMetadata request) {
        if (request.topic().startsWith("managed.") && request.configs().containsKey("segment.bytes")) {
            throw new PolicyViolationException("segment.bytes is fixed");
        }
    }

    public void configure(Map<String, ?> settings) {}

    public void close() {}
}
