package holdfast.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * Every record from a floor to the reader's position, so that a later wait need not read them again. The floor rises as
 * the oldest records are dropped. Not thread-safe.
 */
final class RecentRecords {
    private static final long MAX_BYTES = 32 << 20;
    private static final int RECORD_BYTES = 500; // beside its value

    private final Map<TopicPartition, Long> floor;
    private final Deque<ConsumerRecord<byte[], byte[]>> all = new ArrayDeque<>();
    private final Map<String, List<ConsumerRecord<byte[], byte[]>>> byKey = new HashMap<>();
    private long bytes;

    RecentRecords(Map<TopicPartition, Long> floor) {
        this.floor = new HashMap<>(floor);
    }

    static String key(ConsumerRecord<byte[], byte[]> record) {
        return record.key() == null ? "" : new String(record.key(), UTF_8);
    }

    static TopicPartition partition(ConsumerRecord<byte[], byte[]> record) {
        return new TopicPartition(record.topic(), record.partition());
    }

    /** Whether it is {@code installation.replaced}. The partition's earlier events are those of another database. */
    static boolean isTakeover(ConsumerRecord<byte[], byte[]> record) {
        return key(record).isEmpty() && record.headers().lastHeader("holdfast-submission") != null;
    }

    private static long size(ConsumerRecord<byte[], byte[]> record) {
        return Math.max(0, record.serializedValueSize()) + RECORD_BYTES;
    }

    boolean covers(Map<TopicPartition, Long> start) {
        return floor.entrySet().stream().allMatch(entry -> start.getOrDefault(entry.getKey(), 0L) >= entry.getValue());
    }

    List<ConsumerRecord<byte[], byte[]>> of(String key) {
        return byKey.getOrDefault(key, List.of());
    }

    void add(ConsumerRecord<byte[], byte[]> record) {
        // Until they are first read, headers keep their whole fetch alive.
        for (var header : record.headers()) {
            header.key();
            header.value();
        }
        all.add(record);
        byKey.computeIfAbsent(key(record), key -> new ArrayList<>()).add(record);
        bytes += size(record);
        while (bytes > MAX_BYTES) {
            drop(all.remove());
        }
    }

    private void drop(ConsumerRecord<byte[], byte[]> oldest) {
        bytes -= size(oldest);
        var ofKey = byKey.get(key(oldest));
        ofKey.removeFirst();
        if (ofKey.isEmpty()) {
            byKey.remove(key(oldest));
        }
        floor.put(partition(oldest), oldest.offset() + 1);
    }
}
