package holdfast.testing;

import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;

/** Refuses the options that the runner does not model. */
final class ModelledOptions {
    // With these, one run of a task can delay or replace another.
    private static final List<String> QUEUEING =
            List.of("debounce_ms", "stop_on_failure", "ordered", "key_concurrency");

    final Set<String> ignored = new HashSet<>();

    /** Refuses a new run that an earlier run of its task could affect. {@code earlier} has their statuses. */
    void checkQueue(String name, Map<String, Object> options, Stream<String> earlier) {
        QUEUEING.stream()
                .filter(option -> isSet(options.get(option)) && !options.containsKey("entity"))
                .findFirst()
                .filter(option -> earlier.anyMatch(s -> !s.equals("succeeded") || option.equals("debounce_ms")))
                .ifPresent(option -> refuse("task", name, option, " (it matters because the task has an earlier run)"));
    }

    private static boolean isSet(Object value) {
        return value != null && !List.of("false", "0").contains(value.toString());
    }

    void refuse(String kind, String name, String option, String context) {
        if (!ignored.contains(option)) {
            throw new NotModelledException("the test runner does not model the option " + option + " of " + kind + " \""
                    + name + "\"; test it on a pod, or call ignoreOptions(\"" + option + "\")" + context);
        }
    }
}
