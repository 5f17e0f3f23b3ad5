package holdfast.testing;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.NullNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import holdfast.internal.Json;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Optional;

/** The calls and children that all runs of one task have made: what a retry adopts, and what a rollback undoes. */
final class Effects {
    private static final String DEFAULT_COMPENSATION = """
        {"operation_id": {"$ref": "/operation_id"}, "key": {"$ref": "/key"},
         "remote_id": {"$ref": "/remote_id"}, "result": {"$ref": "/result"}}\
        """;

    final List<Call> all = new ArrayList<>(); // oldest first
    boolean rollingBack;
    boolean rolledBack; // the latest run

    private final Runner runner;
    private final TestRun<?> run;

    Effects(Runner runner, TestRun<?> run) {
        this.runner = runner;
        this.run = run;
    }

    /** Returns the earlier effect that answers the intent, or else a new call. */
    Call planned(JsonNode intent, String runId) {
        var call = new Call(
                run,
                intent.get("id").asText(),
                intent.path("tool").asText("holdfast.task"),
                runId,
                intent.path("effect_version").asInt(1),
                intent.get(intent.has("tool") ? "request" : "input"));
        call.detached = intent.path("detached").asBoolean();
        for (int i = all.size() - 1; i >= 0; i--) {
            Call earlier = all.get(i);
            if (earlier.name.equals(call.name) && earlier.remains() && earlier.hasRequestOf(call)) {
                return earlier;
            } else if (earlier.name.equals(call.name) && earlier.status.equals("succeeded") && earlier.version > 1) {
                break; // it has replaced the lower versions
            }
        }
        return call;
    }

    /** Returns whether the call would repeat an earlier effect with another request. */
    boolean conflicts(Call call) {
        return call.isOpen()
                && all.stream().anyMatch(old -> old.hasNameOf(call) && old.remains() && !old.hasRequestOf(call));
    }

    boolean isUnsettled() {
        return run.calls().values().stream().anyMatch(Call::isOpen)
                || all.stream().anyMatch(Call::undoFailed);
    }

    /** Returns the effects of this task and of the children that a rollback covers. */
    private List<Effects> family() {
        List<Effects> family = new ArrayList<>(List.of(this));
        for (Call call : all) {
            if (call.child != null && !call.detached && !family.contains(call.child.effects)) {
                family.addAll(call.child.effects.family());
            }
        }
        return family;
    }

    /** Starts the next compensation, or ends the rollback. Returns false if it has to wait. */
    boolean advanceRollback() {
        List<Effects> family = family();
        family.forEach(member -> member.rollingBack = member == this); // this rollback covers the children
        if (family.stream().anyMatch(member -> member.run.isRunning() || member.isUnsettled())) {
            return false;
        }
        Optional<Call> newest = family.stream()
                .flatMap(member -> member.all.stream())
                .filter(call -> call.remains() && call.undo == null)
                .filter(call ->
                        !runner.dispatcher.option(call, "compensate_tool").isEmpty())
                .max(Comparator.comparingLong(call -> call.created));
        if (newest.isPresent()) {
            startUndo(newest.get());
            return true;
        }
        for (int i = family.size() - 1; i >= 0; i--) { // children first
            family.get(i).forgetUndone();
        }
        rolledBack = true;
        rollingBack = false;
        return true;
    }

    private void forgetUndone() {
        for (Call call : all) {
            call.gone |= call.child != null && !call.detached && call.child.effects.rolledBack;
        }
        List<String> undone =
                all.stream().filter(Call::isUndone).map(call -> call.name).toList();
        run.rewind(undone, false);
        rolledBack |= !undone.isEmpty();
    }

    /** Undoes a call that has succeeded after the cancellation. */
    void compensate(Call call) {
        boolean late = run.status().equals("cancelled") && call.status.equals("succeeded") && all.contains(call);
        if (late
                && call.undo == null
                && runner.dispatcher.option(call, "on_cancel").equals("compensate")) {
            startUndo(call);
        }
    }

    private void startUndo(Call call) {
        String template = runner.dispatcher.option(call, "compensate_request");
        ObjectNode original = Json.object("request", call.request, "result", call.result)
                .put("operation_id", call.key)
                .put("key", call.key)
                .put("tenant_id", "default")
                .put("task_id", call.owner.taskId())
                .put("run_id", call.runId)
                .put("step_id", call.name)
                .put("remote_id", call.remoteId);
        String tool = runner.dispatcher.option(call, "compensate_tool");
        call.undo = new Call(call.owner, call.name + ".compensate", tool, call.runId, call.version, NullNode.instance);
        call.owner.add(call.undo);
        try {
            call.undo.request = fill(Json.parse(template.isEmpty() ? DEFAULT_COMPENSATION : template), original);
        } catch (NoSuchElementException e) {
            call.undo.settle(false, Json.object("detail", e.getMessage()));
        }
    }

    /** Replaces each {"$ref": POINTER} in place. */
    private static JsonNode fill(JsonNode template, JsonNode original) {
        String pointer = template.size() == 1 ? template.path("$ref").asText() : "";
        if (pointer.startsWith("/") && original.at(pointer).isMissingNode()) {
            throw new NoSuchElementException("compensate_request refers to no value: " + pointer);
        } else if (pointer.startsWith("/")) {
            return original.at(pointer);
        } else if (template instanceof ObjectNode object) {
            object.properties().forEach(field -> field.setValue(fill(field.getValue(), original)));
        } else if (template instanceof ArrayNode array) {
            for (int i = 0; i < array.size(); i++) {
                array.set(i, fill(array.get(i), original));
            }
        }
        return template;
    }
}
