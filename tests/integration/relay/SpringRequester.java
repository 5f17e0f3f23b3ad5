import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.requestreply.ReplyingKafkaTemplate;

/** Arguments: the broker, the topic prefix, and pairs of key and record. Prints the reply to each record. */
public class SpringRequester {
    public static void main(String[] arguments) throws Exception {
        var producers = new DefaultKafkaProducerFactory<>(
                Map.<String, Object>of("bootstrap.servers", arguments[0]),
                new StringSerializer(),
                new StringSerializer());
        Map<String, Object> settings = Map.of(
                "bootstrap.servers",
                arguments[0],
                "group.id",
                arguments[1] + "requester",
                "isolation.level",
                "read_committed",
                "auto.offset.reset",
                "earliest");
        var consumers = new DefaultKafkaConsumerFactory<>(settings, new StringDeserializer(), new StringDeserializer());
        var replies = new KafkaMessageListenerContainer<>(consumers, new ContainerProperties(arguments[1] + "results"));
        var template = new ReplyingKafkaTemplate<>(producers, replies);
        template.setSharedReplyTopic(true);
        template.start();
        for (int n = 2; n < arguments.length; n += 2) {
            var record = new ProducerRecord<>(arguments[1] + "tasks", arguments[n], arguments[n + 1]);
            var reply = template.sendAndReceive(record, Duration.ofSeconds(60)).get();
            System.out.println("reply " + reply.value());
        }
        System.exit(0);
    }
}
