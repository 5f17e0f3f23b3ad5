package holdfast.client;

import holdfast.Options;
import java.time.Duration;
import java.time.ZoneId;
import java.util.Map;

/** Options of a schedule. */
public final class ScheduleOptions extends Options<ScheduleOptions> {
    public static final ScheduleOptions DEFAULT = new ScheduleOptions(Map.of());

    /** Which of the times that passed while no pod was running still start a task. */
    public enum Missed {
        KEEP,
        LATEST,
        ALL,
        SKIP
    }

    /** What happens when a time arrives while the previous task is active. */
    public enum Overlap {
        ALLOW,
        SKIP,
        QUEUE,
        WAIT
    }

    private ScheduleOptions(Map<String, Object> values) {
        super(values);
    }

    @Override
    protected ScheduleOptions copy(Map<String, Object> changed) {
        return new ScheduleOptions(changed);
    }

    /** A region, such as Europe/Paris. */
    public ScheduleOptions timeZone(ZoneId zone) {
        return with("time_zone", zone.getId().equals("Z") ? "UTC" : zone.getId());
    }

    public ScheduleOptions missed(Missed policy) {
        return with("missed", policy);
    }

    public ScheduleOptions overlap(Overlap policy) {
        return with("overlap", policy);
    }

    /** Drops a firing that has not started after this long. */
    public ScheduleOptions expire(Duration limit) {
        return with("expire_ms", limit.toMillis(), 0, Duration.ofDays(7).toMillis());
    }

    /** Delays each firing by up to this long. */
    public ScheduleOptions jitter(Duration limit) {
        return with("jitter_ms", limit.toMillis(), 0, Duration.ofDays(1).toMillis());
    }

    public ScheduleOptions priority(int priority) {
        return with("priority", priority, -1000, 1000);
    }

    public ScheduleOptions maxAttempts(int attempts) {
        return with("max_attempts", attempts, 1, 1000);
    }
}
