package holdfast;

import com.fasterxml.jackson.core.type.TypeReference;
import holdfast.internal.Entities;
import holdfast.internal.Json;
import holdfast.internal.Names;
import holdfast.internal.Values;
import java.lang.reflect.Type;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Map;
import java.util.Objects;

/**
 * A task's name, types and options. Pass it to {@link App#task}, {@link Context#child}, a client or the test runner.
 *
 * @param <I> the input: a record, map or other type that is a JSON object, or {@code Void}
 * @param <O> the output
 */
public final class Task<I, O> extends Definition<Task<I, O>> {
    /** When a run's effects are undone automatically. */
    public enum Rollback {
        NEVER,
        CANCEL,
        FAILURE,
        CANCEL_OR_FAILURE
    }

    private final O initial; // of an entity; never handed out

    private Task(String name, Type input, Type output, Map<String, Object> options, O initial) {
        super(name, input, output, options);
        this.initial = initial;
    }

    public static <I, O> Task<I, O> of(String name, Class<I> input, Class<O> output) {
        return new Task<>(name, input, output, Map.of(), null);
    }

    public static <I, O> Task<I, O> of(String name, Class<I> input, TypeReference<O> output) {
        return new Task<>(name, input, output.getType(), Map.of(), null);
    }

    public static <I, O> Task<I, O> of(String name, TypeReference<I> input, Class<O> output) {
        return new Task<>(name, input.getType(), output, Map.of(), null);
    }

    public static <I, O> Task<I, O> of(String name, TypeReference<I> input, TypeReference<O> output) {
        return new Task<>(name, input.getType(), output.getType(), Map.of(), null);
    }

    @Override
    protected Task<I, O> copy(Map<String, Object> changed) {
        return new Task<>(name(), inputType(), outputType(), changed, initial);
    }

    /** Limits how long the task may execute without recording anything. Default: 5 minutes. */
    public Task<I, O> timeout(Duration timeout) {
        return with("timeout_ms", Names.millis(timeout));
    }

    /** Limits the runs that execute at once on all pods. */
    public Task<I, O> maxConcurrency(int runs) {
        return with("max_concurrency", runs);
    }

    /** Selects the key for order, the rate limit by key, debounce and batches, such as "/customerId". */
    public Task<I, O> keyBy(String selector) {
        return with("key_by", selector);
    }

    /** Executes the runs of a key one at a time, in the order of their submission. */
    public Task<I, O> ordered() {
        return with("ordered", true);
    }

    /** Like {@link #ordered}, but a run that fails for good stops its key until it is retried or skipped. */
    public Task<I, O> stopOnFailure() {
        return with("stop_on_failure", true);
    }

    /**
     * Makes the input an event, and the output the next state of its key. It needs {@link #keyBy} and implies {@link
     * #stopOnFailure}. Register the function with {@link App#entity}.
     *
     * @param state the state of a key that has none; each execution gets a copy
     */
    public Task<I, O> entity(O state) {
        Objects.requireNonNull(state, "state");
        return new Task<I, O>(name(), inputType(), outputType(), options(), state).with("entity", true);
    }

    /** Returns a copy of the state that was passed to {@link #entity}, or else null. */
    public O initialState() {
        return initial == null ? null : Values.decode(Entities.encode(this, initial), outputType());
    }

    /** Limits the runs of one key that start per period on all pods. */
    public Task<I, O> keyRateLimit(int runs, Duration period) {
        return with("key_rate_limit", runs).with("key_rate_period_ms", Names.millis(period));
    }

    /** Executes only the latest input of a key, once none has arrived for {@code quiet}, or after {@code maxWait}. */
    public Task<I, O> debounce(Duration quiet, Duration maxWait) {
        return with("debounce_ms", Names.millis(quiet)).with("debounce_max_ms", Names.millis(maxWait));
    }

    /** Executes up to {@code size} inputs in one run. Register the function with {@link App#batch}. */
    public Task<I, O> batch(int size, Duration maxWait) {
        return with("batch_size", size, 1, 1000).with("batch_wait_ms", Names.millis(maxWait));
    }

    /** Applies to runs whose submission has no limit of its own. Default: 3. */
    public Task<I, O> maxAttempts(int attempts) {
        return with("max_attempts", attempts);
    }

    /** Starts {@code hook} with a {@link FailedRun} when a run of this task has failed for good. */
    public Task<I, O> onFailure(Task<?, ?> hook) {
        return onFailure(hook.name());
    }

    /** The same for a task that another application declares. */
    public Task<I, O> onFailure(String hook) {
        return with("on_failure", hook);
    }

    /**
     * Starts the task at the times of a cron expression, in UTC. Set schedule_missed, schedule_overlap and
     * schedule_tenant with {@link #option(String, String)}. The name identifies the schedule in the installation,
     * also when the task is renamed.
     */
    public Task<I, O> schedule(String name, String cron) {
        return with("schedule", cron).option("schedule_name", name);
    }

    /** The same in a region's time zone, such as Europe/Berlin. */
    public Task<I, O> schedule(String name, String cron, ZoneId zone) {
        return schedule(name, cron)
                .option("schedule_time_zone", zone.normalized().equals(ZoneOffset.UTC) ? "UTC" : zone.getId());
    }

    /** Takes over the schedule that this task had under its former name. */
    public Task<I, O> scheduleRenamedFrom(String task) {
        return with("schedule_renamed_from", task);
    }

    /** Sets the input of each scheduled task. Default: an empty object. */
    public Task<I, O> scheduleInput(I input) {
        return with("schedule_input", Json.text(Values.object("the schedule's input", input, inputType())));
    }

    public Task<I, O> rollbackOn(Rollback when) {
        return with("rollback_on", when);
    }

    /** Makes a run wait for a build that can replay it, instead of failing with {@code replay_diverged}. */
    public Task<I, O> waitIfDiverged() {
        return with("on_diverged", "wait");
    }
}
