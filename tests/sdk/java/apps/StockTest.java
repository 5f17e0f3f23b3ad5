package apps;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.App;
import holdfast.testing.Recorder;
import holdfast.testing.Runner;
import holdfast.testing.TestRun;
import java.sql.SQLException;
import java.util.List;
import org.junit.jupiter.api.Test;

class StockTest {
    @Test
    void onlyTheCommittedOrderIsFulfilled() throws SQLException {
        Database.SERVER.setUrl("jdbc:" + System.getenv("DATABASE_URL"));
        var database = Database.GUARDED;
        try (var connection = database.getConnection();
                var sql = connection.createStatement()) {
            sql.execute("CREATE TABLE orders (sku text, units int UNIQUE INITIALLY DEFERRED);");
            sql.execute("CREATE TABLE stock AS SELECT 'tea' sku, 5 units");
        }
        var app = new App();
        Stock.register(app, database);
        try (var recorder = new Recorder(new Runner(app), database)) {
            Stock.placeOrder(database, new Stock.Order("tea", 2));
            assertThrows(SQLException.class, () -> Stock.placeOrder(database, new Stock.Order("tea", 2)));
            assertEquals(
                    List.of(3),
                    recorder.runEnqueued().stream().map(TestRun::result).toList());
            assertEquals(List.of(), recorder.enqueued());
        }
    }
}
