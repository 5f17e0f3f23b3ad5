package unit;

import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.App;
import org.junit.jupiter.api.Test;

class ConnectTest {
    @Test
    void doesNotLookForTheDevelopmentPod() {
        try (var worker = new App().connect()) {
            assertTrue(worker.problem().orElseThrow().startsWith("a test connects to a pod only if"));
        }
    }
}
