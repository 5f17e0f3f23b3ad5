package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.Names;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** The IDs that clients generate. */
class IdsTest {
    @Test
    void theyBeginWithTheTime() {
        long before = System.currentTimeMillis();
        UUID id = UUID.fromString(Names.newId());
        long at = id.getMostSignificantBits() >>> 16;
        assertTrue(before <= at && at <= System.currentTimeMillis());
        assertEquals(7, id.version());
        assertEquals(2, id.variant());
    }
}
