package unit;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.App;
import holdfast.HoldfastException;
import holdfast.client.Client;
import org.junit.jupiter.api.Test;

class ConnectTest {
    @Test
    void doesNotLookForTheDevelopmentPod() {
        try (var worker = new App().connect()) {
            assertTrue(worker.problem().orElseThrow().startsWith("a test connects to a pod only if"));
        }
    }

    @Test
    void aClientDoesNotLookForTheDevelopmentStack() {
        assertTrue(assertThrows(HoldfastException.class, Client::create)
                .getMessage()
                .contains("a test does not use"));
    }
}
