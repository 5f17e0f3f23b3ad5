package holdfast.client;

import holdfast.HoldfastException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.errors.WakeupException;

/**
 * One thread and one consumer that read the results topics for all waits of a client. Thread-safe. A wait joins the
 * current pass over the topics if the recent records reach back to its start. The others share the next pass. The
 * thread ends when it is idle.
 *
 * <p>Every partition is read, because a new partition or route moves a task's later events.
 */
final class ResultReader {
    private static final Duration IDLE = Duration.ofSeconds(10);
    private static final Duration POLL = Duration.ofMillis(10);

    private final Kafka kafka;
    private final List<Wait> added = new ArrayList<>(); // guarded by this
    private Session session; // the same
    private KafkaConsumer<byte[], byte[]> blocked; // the same; set during a poll that a new wait should end
    private volatile boolean closed;

    ResultReader(Kafka kafka) {
        this.kafka = kafka;
    }

    synchronized void add(Wait wait) {
        added.add(wait);
        if (blocked != null) {
            blocked.wakeup();
            blocked = null;
        }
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
        private final Map<String, Set<Wait>> waits = new HashMap<>(); // by task ID
        private final Set<Wait> changed = new HashSet<>();
        private final Map<TopicPartition, Long> scanning = new HashMap<>(); // the ends that this pass has yet to reach
        private final Queue<Wait> done = new ConcurrentLinkedQueue<>();
        private RecentRecords recent; // null before the first pass
        private Set<TopicPartition> partitions = Set.of();
        private Instant refreshed = Instant.MIN;
        private Instant busy = Instant.now();
        private boolean passNeeded;
        private boolean hasJoined; // a wait has joined the pass since the last poll

        void run() {
            try (var consumer = kafka.consumer(null)) {
                partitions = kafka.partitions(consumer, Kafka.TIMEOUT);
                while (accept()) {
                    try {
                        read(consumer);
                    } catch (RetriableException outage) {
                        // Once Kafka has been reached, an outage only prolongs the waits.
                    } catch (WakeupException wakeup) {
                        // A wait was added. Whatever was interrupted is repeated.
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
            return waits.values().stream().flatMap(Set::stream).collect(Collectors.toList());
        }

        /** Takes on new waits. Returns false if the thread should end. */
        private boolean accept() {
            if (closed) {
                throw new HoldfastException("the client was closed during the wait");
            }
            for (Wait wait = done.poll(); wait != null; wait = done.poll()) {
                remove(wait);
            }
            List<Wait> joining = new ArrayList<>();
            List<Wait> starting = new ArrayList<>();
            synchronized (ResultReader.this) {
                added.removeIf(wait -> wait.future.isDone());
                if (!waits.isEmpty() || !added.isEmpty()) {
                    busy = Instant.now();
                } else if (Instant.now().isAfter(busy.plus(IDLE))) {
                    session = null;
                    return false;
                }
                // A pass that lost its waits before it reached the end may still have far to go.
                boolean canJoin = recent != null && !passNeeded && (!waits.isEmpty() || scanning.isEmpty());
                List<Wait> older = new ArrayList<>();
                added.forEach(wait -> (canJoin && recent.covers(wait.start) ? joining : older).add(wait));
                added.clear();
                (waits.isEmpty() || scanning.isEmpty() ? starting : added).addAll(older);
            }
            for (Wait wait : joining) {
                register(wait);
                wait.inPass = true;
                recent.of("").stream().filter(RecentRecords::isTakeover).forEach(record -> show(wait, record));
                recent.of(wait.taskId).forEach(record -> show(wait, record));
            }
            starting.forEach(this::register);
            passNeeded |= !starting.isEmpty();
            hasJoined = !joining.isEmpty();
            return true;
        }

        private void register(Wait wait) {
            waits.computeIfAbsent(wait.taskId, id -> new HashSet<>()).add(wait);
            wait.future.whenComplete((event, error) -> done.add(wait));
        }

        private void remove(Wait wait) {
            changed.remove(wait);
            Set<Wait> ofTask = waits.get(wait.taskId);
            if (ofTask != null && ofTask.remove(wait) && ofTask.isEmpty()) {
                waits.remove(wait.taskId);
            }
        }

        /** Does not block if the recent records may already answer a new wait. */
        private ConsumerRecords<byte[], byte[]> poll(KafkaConsumer<byte[], byte[]> consumer) {
            boolean blocks;
            synchronized (ResultReader.this) {
                blocks = !scanning.isEmpty() || !hasJoined && added.isEmpty();
                blocked = blocks && scanning.isEmpty() ? consumer : null;
            }
            try {
                return consumer.poll(blocks ? POLL : Duration.ZERO);
            } finally {
                synchronized (ResultReader.this) {
                    blocked = null;
                }
            }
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
            poll(consumer).forEach(this::take);
            scanning.entrySet().removeIf(end -> consumer.position(end.getKey(), Kafka.REFRESH) >= end.getValue());
            if (scanning.isEmpty()) {
                // An end counts only at the end of its partition, because a retry may follow it.
                for (Wait wait : List.copyOf(changed)) {
                    if (wait.partitions.stream()
                            .filter(partitions::contains)
                            .allMatch(
                                    partition -> consumer.currentLag(partition).orElse(1) <= 0)) {
                        changed.remove(wait);
                        if (wait.decide()) {
                            remove(wait);
                            add(wait);
                        }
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
            Map<TopicPartition, Long> starts = new HashMap<>();
            for (TopicPartition partition : partitions) {
                long start = all.stream()
                        .mapToLong(wait -> wait.start.getOrDefault(partition, 0L))
                        .min()
                        .orElse(ends.get(partition));
                starts.put(partition, start);
                if (start == 0) {
                    consumer.seekToBeginning(List.of(partition));
                } else {
                    consumer.seek(partition, start);
                }
            }
            all.forEach(wait -> wait.inPass = true);
            recent = new RecentRecords(starts);
            scanning.clear();
            scanning.putAll(ends);
            passNeeded = false;
        }

        private void take(ConsumerRecord<byte[], byte[]> record) {
            recent.add(record);
            var concerned =
                    RecentRecords.isTakeover(record) ? all() : waits.getOrDefault(RecentRecords.key(record), Set.of());
            concerned.forEach(wait -> show(wait, record));
        }

        private void show(Wait wait, ConsumerRecord<byte[], byte[]> record) {
            changed.add(wait);
            try {
                wait.see(RecentRecords.partition(record), record);
            } catch (HoldfastException e) {
                wait.future.completeExceptionally(e);
            }
        }
    }
}
