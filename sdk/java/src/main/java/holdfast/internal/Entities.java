package holdfast.internal;

import com.fasterxml.jackson.databind.JsonNode;
import holdfast.App;
import holdfast.Task;

/** The state of an entity, which the pod stores as the output of its last successful run. */
public final class Entities {
    private Entities() {}

    /** An entity's function, and the JSON of its initial state. */
    public record Declared<E, S>(App.EntityFunction<E, S> function, JsonNode initial) {}

    /** Returns a key as the pod would find it in an event. */
    public static String keyText(Object key) {
        JsonNode json = Values.plain("the key", key);
        if (!(json.isTextual() || json.isIntegralNumber() || json.isBoolean())) {
            throw new IllegalArgumentException("an entity's key must be a string, integer or boolean");
        }
        return json.asText();
    }

    /** Returns JSON from which the next event reads an equal state. */
    public static JsonNode encode(Task<?, ?> task, Object state) {
        JsonNode json = Values.encode("the state of " + task, state, task.outputType());
        if (json.isNull()) {
            throw new IllegalArgumentException("the state of " + task + " cannot be null; return the next state");
        }
        return json;
    }

    /** Returns the task function of one execution. {@code field} is the context's "entity". */
    static <E, S> App.TaskFunction<E, S> withState(Task<E, S> task, Declared<E, S> entity, Run run, JsonNode field) {
        S state;
        try {
            if (!field.isObject()) { // the initial state could overwrite a stored one
                throw new IllegalArgumentException(
                        "the run has no state, because the pod did not start " + task + " as an entity");
            }
            JsonNode json = field.has("state") ? field.get("state") : entity.initial();
            state = GeneratedDefaults.decode(run, "state", Json.text(Json.stored(json)), task.outputType());
            JsonNode kept = encode(task, state);
            json.fieldNames().forEachRemaining(name -> {
                if (json.hasNonNull(name) && !kept.has(name)) {
                    throw new IllegalArgumentException(
                            "the state of " + task + " would lose its field \"" + name + "\"; keep it in the type");
                }
            });
        } catch (IllegalArgumentException e) {
            run.asBranch(branch -> run.replay.inputRejected = true);
            throw Failures.refused("invalid_state", e);
        }
        return (ctx, event) -> {
            try {
                return entity.function().run(ctx, state, event);
            } catch (Continuation next) {
                throw Failures.invalidUse("an entity cannot continue as new; return the next state");
            }
        };
    }
}
