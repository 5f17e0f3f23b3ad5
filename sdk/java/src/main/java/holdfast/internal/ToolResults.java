package holdfast.internal;

import holdfast.NotSentException;
import holdfast.Transactions;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;

/** The table holdfast_tool_results, in one transaction on the application's database. */
record ToolResults(Connection connection) {
    static final int BATCH = 1000;
    private static final String ENDED = "a transactional tool must not commit or roll back its transaction";

    /** Needs no privilege if the table exists. */
    Void createTable() throws SQLException {
        // Even with IF NOT EXISTS, a second CREATE INDEX would wait for every tool that has begun meanwhile.
        execute("""
            DO $$ BEGIN IF to_regclass('holdfast_tool_results') IS NULL THEN
                PERFORM pg_advisory_xact_lock(hashtextextended('holdfast_tool_results', 0));
                CREATE TABLE holdfast_tool_results (
                    key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL);
                CREATE INDEX holdfast_tool_results_expires_at ON holdfast_tool_results (expires_at);
            END IF; EXCEPTION WHEN duplicate_table THEN NULL; END $$\
            """);
        return null;
    }

    /**
     * Returns the key's stored reply, or inserts its row and returns null. The server ends the session if it is idle for
     * {@code idleMs}, so that a vanished host frees the key.
     */
    Message claim(String key, long keepMs, long idleMs) throws SQLException {
        String lock = """
            SELECT pg_try_advisory_xact_lock(hashtextextended('holdfast ' || ?, 0))::text,
                set_config('idle_in_transaction_session_timeout', ?, true),
                CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END\
            """;
        String insert = """
            INSERT INTO holdfast_tool_results (key, expires_at) VALUES (?, now() + ?::float8 * interval '1 ms')
            ON CONFLICT (key) DO NOTHING\
            """;
        if (!execute(lock, key, Long.toString(idleMs)).equals("true")) {
            throw new NotSentException("another attempt of the call is still running");
        } else if (execute(insert, key, Long.toString(keepMs)).equals("1")) {
            return null;
        }
        String[] row = execute("SELECT concat(outcome, ' ', result) FROM holdfast_tool_results WHERE key = ?", key)
                .split(" ", 2);
        String committed = "the tool ended its own transaction; some of its writes may be committed";
        return new Message(
                row[0].equals("succeeded") ? "succeeded" : "rejected_again",
                row[0].isEmpty() ? Json.object("reason", "invalid_use", "detail", committed) : Json.parse(row[1]));
    }

    /** Completes the row that {@link #claim} inserted, and returns the reply. */
    Message store(String key, Message reply) throws SQLException {
        String update = "UPDATE holdfast_tool_results SET outcome = ?, result = ? WHERE key = ? AND outcome IS NULL";
        String outcome = reply.verb().equals("succeeded") ? "succeeded" : "rejected";
        if (!execute(update, outcome, Json.text(reply.body()), key).equals("1")) {
            throw Failures.invalidUse(ENDED);
        }
        return reply;
    }

    void release(String key) throws SQLException {
        execute("DELETE FROM holdfast_tool_results WHERE key = ?", key);
    }

    int deleteExpired() throws SQLException {
        return Integer.parseInt(execute("DELETE FROM holdfast_tool_results WHERE key IN (SELECT key FROM"
                + " holdfast_tool_results WHERE expires_at < now() LIMIT " + BATCH + " FOR UPDATE SKIP LOCKED)"));
    }

    /** Runs the tool's function. Any COMMIT fails meanwhile: it evaluates a held cursor, whose query raises an error. */
    <T> T lend(Transactions.Work<T> function) throws Exception {
        execute("DECLARE holdfast_guard CURSOR WITH HOLD FOR SELECT current_setting('" + ENDED + "')");
        var returned = new AtomicBoolean();
        try {
            T result = function.run(borrowed(returned));
            execute("CLOSE holdfast_guard");
            return result;
        } catch (Exception error) {
            boolean ended = Failures.causes(error).stream()
                    .filter(SQLException.class::isInstance)
                    .map(Throwable::toString)
                    .anyMatch(text -> text.contains(ENDED) || text.contains("holdfast_guard"));
            throw ended ? Failures.invalidUse(ENDED) : error;
        } finally {
            returned.set(true);
        }
    }

    /** close() does nothing, because try-with-resources and libraries call it by habit. */
    private Connection borrowed(AtomicBoolean returned) {
        Class<?>[] types = {Connection.class};
        return (Connection) Proxy.newProxyInstance(getClass().getClassLoader(), types, (proxy, method, arguments) -> {
            String name = method.getName();
            if (name.equals("close")) {
                return null;
            } else if (name.equals("equals")) {
                return proxy == arguments[0];
            } else if (returned.get() && method.getDeclaringClass() != Object.class) {
                throw new SQLException("the transactional tool that received this connection has returned");
            } else if (arguments == null && Set.of("commit", "rollback").contains(name)
                    || name.equals("setAutoCommit") && (Boolean) arguments[0]) {
                throw Failures.invalidUse(ENDED);
            }
            try {
                return method.invoke(connection, arguments);
            } catch (InvocationTargetException e) {
                throw e.getCause();
            }
        });
    }

    /** Returns the first value of a query, or the number of changed rows. */
    private String execute(String sql, String... parameters) throws SQLException {
        try (var statement = connection.prepareStatement(sql)) {
            for (int i = 0; i < parameters.length; i++) {
                statement.setString(i + 1, parameters[i]);
            }
            if (!statement.execute()) {
                return Integer.toString(statement.getUpdateCount());
            }
            try (var rows = statement.getResultSet()) {
                rows.next();
                return rows.getString(1);
            }
        }
    }
}
