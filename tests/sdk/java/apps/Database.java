package apps;

import holdfast.App;
import holdfast.Operation;
import holdfast.RejectedException;
import holdfast.Task;
import holdfast.Tool;
import holdfast.Transactions;
import holdfast.client.Enqueuer;
import holdfast.client.SubmitOptions;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/** The worker of test_transactions_go_java.py. The task's ID selects a fault. */
public final class Database {
    static final Tool<Void, Object> WRITE =
            Tool.of("write", Void.class, Object.class).maxAttempts(2).timeout(Duration.ofMinutes(2));
    static final PGSimpleDataSource SERVER = new PGSimpleDataSource();
    static final DataSource GUARDED = Transactions.guard(SERVER);
    static final Instant START = Instant.parse("2090-01-01T00:00:00Z");
    static final SubmitOptions OPTIONS = SubmitOptions.DEFAULT
            .priority(7)
            .maxAttempts(4)
            .notBefore(START)
            .deadline(START.plusSeconds(3600))
            .concurrencyKey("k")
            .concurrencyLimit(2)
            .labels(Map.of("a", "b"));

    static Object write(Operation op, Connection connection, Void none) throws SQLException {
        String fault = op.taskId();
        try (connection;
                var sql = connection.createStatement()) {
            sql.execute("INSERT INTO entries VALUES ('" + fault + "')");
            var input = Map.of("from", fault, "id", (1L << 53) + 1);
            new Enqueuer("other", "holdfast_v1")
                    .enqueue(connection, Task.of("write", Object.class, Void.class), input, OPTIONS);
            switch (op.attempt() > 1 && fault.matches("dies-before|throws-once|rejects.*") || op.attempt() > 3
                    ? ""
                    : fault) {
                case "dies-before" -> Runtime.getRuntime().halt(1);
                case "throws", "throws-once" -> throw new AssertionError("broken");
                case "conflicts" -> sql.execute("DO $$ BEGIN RAISE serialization_failure; END $$");
                case "rejects", "rejects-dies-after" -> throw new RejectedException("no");
                case "settings" -> sql.execute("SET LOCAL search_path = pg_catalog; SET LOCAL ROLE pg_monitor");
                case "legacy-dies-after" ->
                    sql.execute("CREATE TABLE holdfast_tool_results (LIKE holdfast_sdk.holdfast_tool_results INCLUDING"
                            + " ALL)");
                case "commits" -> connection.commit();
                case "commits-in-sql" -> sql.execute("COMMIT");
                case "escapes" -> GUARDED.getConnection().close();
                case "rolls-back" -> sql.execute("ROLLBACK");
                case "swallows" -> sql.execute("SELECT 1 / 0");
                case "violates" -> sql.execute("INSERT INTO deferred VALUES (1), (1)");
                default -> {}
            }
        } catch (SQLException e) {
            if (!fault.equals("swallows")) {
                throw e;
            }
        }
        return fault.equals("too-large") ? "x".repeat(17_000_000) : op.attempt();
    }

    public static void main(String[] args) {
        SERVER.setUrl("jdbc:" + System.getenv("DATABASE_URL"));
        var database = GUARDED;
        var app = new App();
        Stock.register(app, database);
        app.transactionalTool(WRITE, database, Database::write);
        app.task(Task.of("write", Void.class, Object.class), (ctx, none) -> ctx.call("write", WRITE, null));
        app.task(
                Task.of("place", Stock.Order.class, String.class),
                (ctx, order) -> ctx.taskId().equals("in-task")
                        ? Stock.placeOrder(database, order)
                        : ctx.step("place", String.class, () -> Stock.placeOrder(database, order)));
        app.middleware((call, proceed) -> {
            try {
                return proceed.call();
            } finally {
                boolean first = call.operation() != null && call.operation().attempt() == 1;
                if (first && call.taskId().endsWith("dies-after")) {
                    Runtime.getRuntime().halt(1);
                } else if (first && call.taskId().equals("middleware-rejects")) {
                    throw new RejectedException("too late");
                }
            }
        });
        app.serve();
    }
}
