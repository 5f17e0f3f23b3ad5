package holdfast.client;

import holdfast.Task;
import holdfast.internal.Json;
import holdfast.internal.Logs;
import holdfast.internal.Names;
import holdfast.internal.Recording;
import holdfast.internal.Values;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.StringJoiner;
import java.util.TreeMap;

/**
 * Submits tasks in the application's own transactions, on the database that has holdfast's schema. Thread-safe.
 *
 * @param schema of holdfast's public SQL functions
 */
public record Enqueuer(String tenantId, String schema) {
    public static final Enqueuer DEFAULT = new Enqueuer("default", "holdfast_v1");

    /** A task that exists once its transaction has committed. */
    public record Enqueued(String taskId, String runId) {}

    public Enqueuer {
        Names.identifier("tenant ID", tenantId);
        if (!schema.matches("[a-z_][a-z0-9_]*")) {
            throw new IllegalArgumentException(
                    "the schema \"" + schema + "\" must consist of lower-case letters, digits and _");
        }
    }

    /** Submits a task under a new UUID. */
    public <I> Enqueued enqueue(Connection connection, Task<I, ?> task, I input) throws SQLException {
        return enqueue(connection, task, input, SubmitOptions.DEFAULT);
    }

    /**
     * Submits a task that starts if and only if the connection's transaction commits. That must be READ COMMITTED. A
     * second submission with the same task ID joins the first.
     *
     * @throws IllegalArgumentException if the input cannot be stored, or for the options dedup, onActive and signalId
     * @throws IllegalStateException without a task ID in a task function, where a replay would repeat it
     */
    public <I> Enqueued enqueue(Connection connection, Task<I, ?> task, I input, SubmitOptions options)
            throws SQLException {
        if (Logs.inTaskFunction() && !options.options().containsKey("task_id")) {
            throw new IllegalStateException(
                    "a replay would repeat enqueue in a task function; use ctx.spawn, or enqueue in a transactional"
                            + " tool");
        }
        Map<String, Object> arguments = new TreeMap<>(options.options());
        arguments.putIfAbsent("task_id", Names.newId());
        arguments.computeIfPresent("labels", (name, labels) -> Json.text(Values.plain("the labels", labels)));
        arguments.put("input", Json.text(Values.object("the input", input, task.inputType())));
        arguments.putAll(Map.of("handler", task.name(), "tenant_id", tenantId));
        var query = new StringJoiner(", ", "SELECT \"" + schema + "\".enqueue(", ")");
        arguments.keySet().forEach(name -> query.add(name + " => ?::" + sqlType(name)));
        Recording recording = Recording.ACTIVE.get();
        if (recording != null) {
            return new Enqueued((String) arguments.get("task_id"), recording.add(connection, arguments));
        }
        try (var statement = connection.prepareStatement(query.toString())) {
            int index = 0;
            for (Object value : arguments.values()) {
                statement.setString(++index, value.toString());
            }
            try (var rows = statement.executeQuery()) {
                rows.next();
                return new Enqueued((String) arguments.get("task_id"), rows.getString(1));
            }
        } catch (SQLException e) {
            throw explained(e);
        }
    }

    private static String sqlType(String parameter) {
        return switch (parameter) {
            case "handler", "task_id", "tenant_id", "concurrency_key", "traceparent" -> "text";
            case "input", "labels" -> "jsonb";
            case "priority", "max_attempts", "concurrency_limit" -> "integer";
            case "not_before", "deadline" -> "timestamptz";
            default -> throw new IllegalArgumentException("the option " + parameter + " does not apply to enqueue");
        };
    }

    private static SQLException explained(SQLException error) {
        String advice = switch (String.valueOf(error.getSQLState())) {
            case "3F000", "42883" ->
                "holdfast is not installed in this database; enqueue needs your tables and"
                        + " holdfast's schema in one database, otherwise use Client.submit";
            case "42501" -> "this login may not enqueue the task; it needs GRANT holdfast_submitter";
            default -> null;
        };
        return advice == null
                ? error
                : new SQLException(advice + ": " + error.getMessage(), error.getSQLState(), error);
    }
}
