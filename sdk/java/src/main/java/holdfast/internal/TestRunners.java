package holdfast.internal;

import java.util.Arrays;

/** Detects JUnit and TestNG, so that a test does not reach {@code holdfast up} by default. */
public final class TestRunners {
    private TestRunners() {}

    /** Returns whether a test runner is executing in this process. Having one on the class path does not count. */
    public static boolean isActive() {
        return Thread.getAllStackTraces().values().stream()
                .flatMap(Arrays::stream)
                .map(StackTraceElement::getClassName)
                .anyMatch(name -> name.startsWith("org.junit.") || name.startsWith("org.testng."));
    }
}
