package holdfast.client;

import holdfast.HoldfastException;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InterruptException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Kafka connections of one client, and the topics on which its tenant's results can appear. Thread-safe. */
final class Kafka {
    static final Duration TIMEOUT = Duration.ofSeconds(30);
    static final Duration REFRESH = Duration.ofSeconds(5);
    private static final Duration LISTING_AGE = Duration.ofSeconds(30); // listing a large cluster is expensive

    private record Snapshot<T>(Instant at, T value) {
        boolean isOlder(Duration age, Instant now) {
            return !at.plus(age).isAfter(now);
        }
    }

    private final Map<String, Object> settings;
    private final String results;
    private final String tenantResults;
    private final ReentrantLock lookupLock = new ReentrantLock();
    private final Set<String> endsUsedBy = new HashSet<>(); // under lookupLock
    private KafkaProducer<byte[], byte[]> producer;
    private KafkaConsumer<byte[], byte[]> lookup;
    private Snapshot<Map<TopicPartition, Long>> ends = new Snapshot<>(Instant.MIN, Map.of());
    private volatile Snapshot<List<String>> topics = new Snapshot<>(Instant.MIN, List.of());
    private volatile boolean closed;

    Kafka(String brokers, Map<String, Object> properties, String results, String tenantId) {
        this.settings = new HashMap<>(properties);
        this.settings.put("bootstrap.servers", brokers);
        this.settings.putIfAbsent("enable.metrics.push", false);
        this.results = results;
        this.tenantResults = results + ".tenant." + tenantId;
    }

    void send(ProducerRecord<byte[], byte[]> record) {
        try {
            if (!producer().send(record).get().hasOffset()) {
                throw new KafkaException("Kafka reported no offset for the record, and may not have stored it");
            }
        } catch (InterruptedException e) {
            throw new InterruptException(e);
        } catch (ExecutionException e) {
            throw new KafkaException(
                    "Kafka has not acknowledged the record: " + e.getCause().getMessage(), e.getCause());
        }
    }

    private synchronized KafkaProducer<byte[], byte[]> producer() {
        checkOpen();
        if (producer == null) {
            int timeoutMs = (int) TIMEOUT.toMillis();
            Map<String, Object> properties = new HashMap<>(Map.of("linger.ms", 0, "max.block.ms", timeoutMs));
            if (!settings.containsKey("request.timeout.ms") && !settings.containsKey("linger.ms")) {
                properties.put("delivery.timeout.ms", timeoutMs); // it must not be less than their sum
            }
            properties.putAll(settings);
            properties.put("enable.idempotence", true);
            // A broker takes any first sequence number, so a second request could overtake a refused one.
            properties.put("max.in.flight.requests.per.connection", 1);
            producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
        }
        return producer;
    }

    /** The caller owns the consumer. {@code group} may be null. */
    KafkaConsumer<byte[], byte[]> consumer(String group) {
        checkOpen();
        Map<String, Object> properties = new HashMap<>(Map.of(
                "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100, "metadata.max.age.ms", REFRESH.toMillis()));
        if (group != null) { // the reader of events works between polls
            properties.putAll(Map.of("max.poll.interval.ms", 86_400_000, "connections.max.idle.ms", 86_400_001));
        }
        properties.putAll(settings);
        properties.putAll(Map.of("enable.auto.commit", false, "isolation.level", "read_committed"));
        properties.compute("group.id", (name, ignored) -> group);
        return new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /** Returns the partitions of the results topic and the routed ones, as far as the login can see them. */
    Set<TopicPartition> partitions(KafkaConsumer<?, ?> consumer, Duration timeout) {
        Snapshot<List<String>> known = topics;
        if (known.isOlder(LISTING_AGE, Instant.now())) {
            List<String> names = consumer.listTopics(timeout).keySet().stream()
                    .filter(name -> name.equals(results)
                            || name.equals(tenantResults)
                            || name.startsWith(results + ".handler."))
                    .toList();
            // Naming an unlisted topic could create it, and the embedded broker refuses allow.auto.create.topics=false.
            if (names.isEmpty()) {
                throw new HoldfastException(
                        "topic " + results + " does not exist or is not visible; check the topic prefix and the ACLs");
            }
            known = new Snapshot<>(Instant.now(), names);
            topics = known;
        }
        return known.value.stream()
                .flatMap(name -> consumer.partitionsFor(name, timeout).stream())
                .map(partition -> new TopicPartition(partition.topic(), partition.partition()))
                .collect(Collectors.toSet());
    }

    /**
     * Returns end offsets of the results topics that are no older than {@code age}. A task never gets the same ones
     * twice: its earlier result would end the wait before a duplicate is reported.
     */
    Map<TopicPartition, Long> endOffsets(Duration age, String taskId) {
        Instant asked = Instant.now();
        try {
            if (!lookupLock.tryLock(TIMEOUT.toMillis(), TimeUnit.MILLISECONDS)) {
                throw new org.apache.kafka.common.errors.TimeoutException("no answer from Kafka about " + results);
            }
        } catch (InterruptedException e) {
            throw new InterruptException(e);
        }
        try {
            checkOpen();
            if (ends.isOlder(age, asked) || endsUsedBy.contains(taskId)) {
                Instant began = Instant.now();
                lookup = lookup == null ? consumer(null) : lookup;
                ends = new Snapshot<>(began, Map.copyOf(lookup.endOffsets(partitions(lookup, TIMEOUT), TIMEOUT)));
                endsUsedBy.clear();
            }
            endsUsedBy.add(taskId);
            return ends.value;
        } finally {
            lookupLock.unlock();
        }
    }

    private void checkOpen() {
        if (closed) {
            throw new HoldfastException("the client is closed");
        }
    }

    synchronized void close() {
        closed = true;
        if (producer != null) {
            producer.close(TIMEOUT);
        }
        lookupLock.lock();
        try {
            if (lookup != null) {
                lookup.close();
            }
        } finally {
            lookupLock.unlock();
        }
    }
}
