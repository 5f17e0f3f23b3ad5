package unit;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static unit.Tasks.assertContains;

import holdfast.client.Event;
import holdfast.client.ResultGoneException;
import holdfast.internal.Json;
import java.time.Instant;
import org.junit.jupiter.api.Test;

class EventTest {
    @Test
    void readingAnOmittedBodyIsAnError() {
        var json = Json.object("omitted", Json.object("fetch", "holdfast show t"));
        var event = new Event("run.succeeded", "event", "default", "t", "run", Instant.EPOCH, json);
        assertContains(assertThrows(ResultGoneException.class, event::body).getMessage(), "holdfast show t");
        assertThrows(ResultGoneException.class, () -> event.body(String.class));
    }
}
