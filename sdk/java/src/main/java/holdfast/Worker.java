package holdfast;

import java.time.Duration;
import java.util.Optional;

/** An application that is served in the background; see {@link App#connect()}. Thread-safe. */
public interface Worker extends AutoCloseable {
    /** Returns why the pod is not giving this process work, or nothing. For health checks. */
    Optional<String> problem();

    /** Returns whether the pod is giving this process work. */
    default boolean isConnected() {
        return problem().isEmpty();
    }

    /**
     * Takes no more work, waits for running steps and tools, and runs the stop hooks. Steps are interrupted after
     * {@code timeout}. A run whose code goes on stays with this process until that code or the process has ended.
     */
    void stop(Duration timeout);

    /** Calls {@link #stop} with the pod's {@code pool.grace_ms}. */
    @Override
    void close();
}
