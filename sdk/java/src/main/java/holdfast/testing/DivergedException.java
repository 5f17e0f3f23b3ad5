package holdfast.testing;

import com.fasterxml.jackson.databind.JsonNode;
import holdfast.HoldfastException;

/** The code cannot replay a recorded history. */
public final class DivergedException extends HoldfastException {
    private static final long serialVersionUID = 1L;
    private final String step;

    DivergedException(String taskId, JsonNode failure) {
        super("task \"" + taskId + "\": " + failure.path("detail").asText());
        this.step = failure.path("step").textValue();
    }

    /** Returns the name of the first action that differs, or null. */
    public String step() {
        return step;
    }
}
