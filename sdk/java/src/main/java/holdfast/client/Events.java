package holdfast.client;

import holdfast.internal.Names;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Iterator;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RetriableException;

/** A tenant's events, without end. One thread may read them; {@link #close} from any thread ends its iteration. */
public final class Events implements Iterable<Event>, AutoCloseable {
    private static final Duration POLL = Duration.ofMillis(200);

    private final Kafka kafka;
    private final String tenantId;
    private final boolean grouped;
    private final KafkaConsumer<byte[], byte[]> consumer;
    private final ReentrantLock lock = new ReentrantLock(true);
    private final Deque<ConsumerRecord<byte[], byte[]>> fetched = new ArrayDeque<>();
    private final Map<TopicPartition, OffsetAndMetadata> handled = new HashMap<>();
    private ConsumerRecord<byte[], byte[]> last;
    private Set<TopicPartition> partitions = Set.of();
    private Instant refreshed = Instant.MIN;
    private volatile boolean closed;

    Events(Kafka kafka, String tenantId, String group) {
        this.kafka = kafka;
        this.tenantId = tenantId;
        this.grouped = group != null;
        this.consumer = kafka.consumer(group);
        try {
            follow(kafka.partitions(consumer, Kafka.TIMEOUT));
        } catch (RuntimeException e) {
            consumer.close();
            throw e;
        }
    }

    /** Returns the next event, or nothing if none arrives in time or this is closed. */
    public Optional<Event> poll(Duration timeout) {
        Instant deadline = Instant.now().plusMillis(Names.millis(timeout));
        do {
            lock.lock();
            try {
                Event event = closed ? null : next();
                if (event != null) {
                    return Optional.of(event);
                }
            } finally {
                lock.unlock();
            }
        } while (!closed && Instant.now().isBefore(deadline));
        return Optional.empty();
    }

    private Event next() {
        if (fetched.isEmpty()) {
            take();
            fetch();
        }
        for (take(); last != null; take()) {
            Event event = Event.of(last);
            if (tenantId.equals(event.tenantId())) {
                return event;
            }
        }
        return null;
    }

    /** Counts the last record as handled, and moves on. */
    private void take() {
        if (last != null && grouped) {
            handled.put(new TopicPartition(last.topic(), last.partition()), new OffsetAndMetadata(last.offset() + 1));
        }
        last = fetched.poll();
    }

    private void fetch() {
        try {
            commit();
            if (Instant.now().isAfter(refreshed.plus(Kafka.REFRESH))) {
                refreshed = Instant.now();
                follow(kafka.partitions(consumer, Duration.ofSeconds(1)));
            }
        } catch (RetriableException outage) {
            // It only prolongs the wait.
        }
        consumer.poll(POLL).forEach(fetched::add);
    }

    private void commit() {
        handled.keySet().retainAll(consumer.assignment());
        try {
            if (!handled.isEmpty()) {
                consumer.commitSync(handled, Kafka.REFRESH);
                handled.clear();
            }
        } catch (CommitFailedException | RebalanceInProgressException | RetriableException e) {
            // The commit is tried again later, or the partition's next owner repeats the events.
        }
    }

    private void follow(Set<TopicPartition> found) {
        if (found.isEmpty() || found.equals(partitions)) {
            return;
        } else if (grouped) {
            consumer.subscribe(found.stream().map(TopicPartition::topic).collect(Collectors.toSet()));
        } else {
            consumer.assign(found); // keeps the positions that it has
        }
        partitions = found;
    }

    @Override
    public Iterator<Event> iterator() {
        return stream().iterator();
    }

    /** Returns the events that have not been read yet. The stream blocks until the next one arrives. */
    public Stream<Event> stream() {
        return Stream.generate(() -> poll(Duration.ofDays(365_000)))
                .takeWhile(Optional::isPresent)
                .map(Optional::get)
                .onClose(this::close);
    }

    /** Commits the handled events, which do not include the last one returned. */
    @Override
    public void close() {
        lock.lock();
        try {
            if (!closed) {
                closed = true;
                try (consumer) {
                    commit();
                }
            }
        } finally {
            lock.unlock();
        }
    }
}
