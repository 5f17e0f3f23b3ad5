package holdfast.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.HoldfastException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;

/**
 * One thread and one consumer that read the results topics for all waits of a client. Thread-safe. Waits that arrive
 * during a pass over the topics share the next pass. The thread ends when it is idle.
 *
 * <p>Every partition is read, because a new partition or route moves a task's later events.
 */
final class ResultReader {
    private static final Duration IDLE = Duration.ofSeconds(10);
    private static final Duration POLL = Duration.ofMillis(10);

    private final Kafka kafka;
    private final List<Wait> added = new ArrayList<>(); // guarded by this
    private Session session; // the same
    private volatile boolean closed;

    ResultReader(Kafka kafka) {
        this.kafka = kafka;
    }

    synchronized void add(Wait wait) {
        added.add(wait);
        if (session == null) {
            session = new Session();
            Thread.ofPlatform().name("holdfast-results").daemon().start(session::run);
        }
    }

    void close() {
        closed = true;
    }

    /** The state of one thread. */
    private final class Session {
        private final Map<String, List<Wait>> waits = new HashMap<>(); // by task ID
        private final Set<Wait> changed = new HashSet<>();
        private final Map<TopicPartition, Long> scanning = new HashMap<>(); // the ends that this pass has yet to reach
        private Set<TopicPartition> partitions = Set.of();
        private Instant refreshed = Instant.MIN;
        private Instant busy = Instant.now();
        private boolean passNeeded;

        void run() {
            try (var consumer = kafka.consumer(null)) {
                partitions = kafka.partitions(consumer, Kafka.TIMEOUT);
                while (accept()) {
                    try {
                        read(consumer);
                    } catch (RetriableException outage) {
                        // Once Kafka has been reached, an outage only prolongs the waits.
                    }
                }
            } catch (Throwable e) {
                List<Wait> failed = all();
                synchronized (ResultReader.this) {
                    if (session == this) {
                        failed.addAll(added);
                        added.clear();
                        session = null;
                    }
                }
                failed.forEach(wait -> wait.future.completeExceptionally(e));
            }
        }

        private List<Wait> all() {
            return waits.values().stream().flatMap(List::stream).collect(Collectors.toList());
        }

        /** Takes on new waits between passes. Returns false if the thread should end. */
        private boolean accept() {
            if (closed) {
                throw new HoldfastException("the client was closed during the wait");
            }
            waits.values().forEach(list -> list.removeIf(wait -> wait.future.isDone()));
            waits.values().removeIf(List::isEmpty);
            synchronized (ResultReader.this) {
                added.removeIf(wait -> wait.future.isDone());
                if (!waits.isEmpty() || !added.isEmpty()) {
                    busy = Instant.now();
                } else if (Instant.now().isAfter(busy.plus(IDLE))) {
                    session = null;
                    return false;
                }
                if (!added.isEmpty() && (waits.isEmpty() || scanning.isEmpty())) {
                    added.forEach(wait -> waits.computeIfAbsent(wait.taskId, id -> new ArrayList<>())
                            .add(wait));
                    added.clear();
                    passNeeded = true;
                }
            }
            return true;
        }

        private void read(KafkaConsumer<byte[], byte[]> consumer) {
            if (Instant.now().isAfter(refreshed.plus(Kafka.REFRESH))) {
                refreshed = Instant.now();
                Set<TopicPartition> found = kafka.partitions(consumer, Kafka.REFRESH);
                passNeeded |= !found.isEmpty() && !found.equals(partitions);
                partitions = found.isEmpty() ? partitions : found;
                if (!passNeeded && scanning.isEmpty()) {
                    all().forEach(Wait::giveUp);
                }
            }
            if (passNeeded) {
                beginPass(consumer);
            }
            if (consumer.assignment().isEmpty()) {
                LockSupport.parkNanos(POLL.toNanos());
                return;
            }
            consumer.poll(POLL).forEach(this::take);
            scanning.entrySet().removeIf(end -> consumer.position(end.getKey(), Kafka.REFRESH) >= end.getValue());
            if (scanning.isEmpty()) {
                // An end counts only at the end of its partition, because a retry may follow it.
                for (Wait wait : List.copyOf(changed)) {
                    if (wait.partitions.stream()
                            .filter(partitions::contains)
                            .allMatch(
                                    partition -> consumer.currentLag(partition).orElse(1) <= 0)) {
                        changed.remove(wait);
                        passNeeded |= wait.decide();
                    }
                }
            }
        }

        private void beginPass(KafkaConsumer<byte[], byte[]> consumer) {
            List<Wait> all = all();
            // A wait of an earlier pass has seen everything up to the consumer's position.
            for (TopicPartition partition : consumer.assignment()) {
                long position = consumer.position(partition, Kafka.REFRESH);
                all.stream()
                        .filter(wait -> wait.inPass)
                        .forEach(wait -> wait.start.merge(partition, position, Math::max));
            }
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions, Kafka.REFRESH);
            consumer.assign(partitions);
            for (TopicPartition partition : partitions) {
                long start = all.stream()
                        .mapToLong(wait -> wait.start.getOrDefault(partition, 0L))
                        .min()
                        .orElse(ends.get(partition));
                if (start == 0) {
                    consumer.seekToBeginning(List.of(partition));
                } else {
                    consumer.seek(partition, start);
                }
            }
            all.forEach(wait -> wait.inPass = true);
            scanning.clear();
            scanning.putAll(ends);
            passNeeded = false;
        }

        private void take(ConsumerRecord<byte[], byte[]> record) {
            for (Wait wait :
                    waits.getOrDefault(record.key() == null ? "" : new String(record.key(), UTF_8), List.of())) {
                changed.add(wait);
                try {
                    wait.see(new TopicPartition(record.topic(), record.partition()), record);
                } catch (HoldfastException e) {
                    wait.future.completeExceptionally(e);
                }
            }
        }
    }
}
