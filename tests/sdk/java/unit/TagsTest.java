package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.internal.Json;
import holdfast.internal.Values;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.Map;
import org.junit.jupiter.api.Test;

class TagsTest {
    record Order(Instant at, long count, Map<Integer, BigDecimal> prices) {}

    @Test
    void taggedValuesAreRead() {
        var tagged = Json.parse("""
            {"at": {"$holdfast": "$datetime", "value": "1970-01-01T01:00:01+01:00[Europe/Berlin]"},
             "count": {"$holdfast": "$bigint", "value": "9007199254740993"},
             "prices": {"$holdfast": "$dict", "value": [[7, {"$holdfast": "$decimal", "value": "12.30"}]]}}
            """);
        Order order = Values.decode(tagged, Values.type(Order.class));
        assertEquals(new Order(Instant.ofEpochSecond(1), (1L << 53) + 1, Map.of(7, new BigDecimal("12.30"))), order);
    }
}
