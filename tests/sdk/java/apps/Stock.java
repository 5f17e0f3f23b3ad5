package apps;

import holdfast.App;
import holdfast.Operation;
import holdfast.RejectedException;
import holdfast.Task;
import holdfast.Tool;
import holdfast.client.Enqueuer;
import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;

/** The example of docs/guides/database.md. */
final class Stock {
    record Order(String sku, int units) {}

    static final Task<Order, Integer> FULFIL = Task.of("fulfil", Order.class, Integer.class);
    static final Tool<Order, Integer> RESERVE = Tool.of("reserve", Order.class, Integer.class);

    static int reserve(Operation op, Connection connection, Order order) throws SQLException {
        String sql = "UPDATE stock SET units = units - ? WHERE sku = ? AND units >= ? RETURNING units";
        try (var update = connection.prepareStatement(sql)) {
            update.setInt(1, order.units());
            update.setString(2, order.sku());
            update.setInt(3, order.units());
            var rows = update.executeQuery();
            if (!rows.next()) {
                throw new RejectedException("out of stock");
            }
            return rows.getInt(1);
        }
    }

    static void register(App app, DataSource database) {
        app.transactionalTool(RESERVE, database, Stock::reserve);
        app.task(FULFIL, (ctx, order) -> ctx.call("reserve", RESERVE, order));
    }

    static String placeOrder(DataSource database, Order order) throws SQLException {
        try (var connection = database.getConnection();
                var insert = connection.prepareStatement("INSERT INTO orders (sku, units) VALUES (?, ?)")) {
            connection.setAutoCommit(false);
            insert.setString(1, order.sku());
            insert.setInt(2, order.units());
            insert.execute();
            String taskId = Enqueuer.DEFAULT.enqueue(connection, FULFIL, order).taskId();
            connection.commit();
            return taskId;
        }
    }
}
