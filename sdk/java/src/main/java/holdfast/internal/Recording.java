package holdfast.internal;

import holdfast.Transactions;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;

/** The tasks that a test has enqueued. A row of the result table commits or rolls back with each. Thread-safe. */
public final class Recording {
    public static final AtomicReference<Recording> ACTIVE = new AtomicReference<>();
    private static final long KEEP_MS = 86_400_000;

    private final Transactions database;
    private final List<Entry> entries = new CopyOnWriteArrayList<>();
    private final Map<List<Object>, String> runIds = new ConcurrentHashMap<>();

    /** {@code arguments} are those of the SQL function. */
    public record Entry(String key, String runId, Map<String, Object> arguments) {}

    /** Without a database, every task counts as committed. */
    public Recording(Transactions database) {
        this.database = database;
        if (database != null) {
            execute(ToolResults::createTable);
        }
    }

    /** Returns the run ID. */
    public String add(Connection connection, Map<String, Object> arguments) throws SQLException {
        String key = UUID.randomUUID().toString();
        if (database != null) {
            ToolResults.locate(connection).insert(key, KEEP_MS);
        }
        String runId = runIds.computeIfAbsent(List.of(arguments.get("tenant_id"), arguments.get("task_id")), id -> key);
        entries.add(new Entry(key, runId, arguments));
        return runId;
    }

    /** Returns the first committed entry of each run that has not started. */
    public List<Entry> waiting(Set<String> started) {
        Set<String> seen = new HashSet<>(started);
        return entries.stream()
                .filter(entry -> !seen.contains(entry.runId) && isCommitted(entry) && seen.add(entry.runId))
                .toList();
    }

    private boolean isCommitted(Entry entry) {
        return database == null
                || execute(connection -> ToolResults.locate(connection).contains(entry.key));
    }

    private <T> T execute(Transactions.Work<T> work) {
        try {
            return database.execute(work);
        } catch (Exception e) {
            throw new IllegalStateException("the recorder cannot use its PostgreSQL database", e);
        }
    }
}
