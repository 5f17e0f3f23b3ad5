package holdfast.client;

import holdfast.HoldfastException;
import holdfast.internal.Logs;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Asks the HTTP API about waits that Kafka may never answer. Thread-safe. */
final class ResultPoller {
    private static final Duration NOT_FOUND = Duration.ofSeconds(5); // another process may have just submitted the task
    private static final Duration GONE = Duration.ofMinutes(1);
    private static final long MAX_PAUSE_MS = 10_000;
    private static final int THREADS = 4;

    private final Api api;
    private final ResultReader reader;
    private final Set<Wait> waits = ConcurrentHashMap.newKeySet();
    private final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(
            THREADS, Thread.ofPlatform().name("holdfast-api").daemon().factory());

    ResultPoller(Api api, ResultReader reader) {
        this.api = api;
        this.reader = reader;
    }

    void add(Wait wait, boolean inReader) {
        waits.add(wait);
        wait.future.whenComplete((event, error) -> waits.remove(wait));
        new Poll(wait, inReader).schedule(inReader ? 200 : 0);
    }

    void close() {
        timer.shutdownNow();
        waits.forEach(ResultPoller::abandon);
    }

    private static void abandon(Wait wait) {
        wait.future.completeExceptionally(new HoldfastException("the client was closed during the wait"));
    }

    private final class Poll {
        private final Wait wait;
        private final Instant began = Instant.now();
        private boolean inReader;
        private Instant withheldSince;

        Poll(Wait wait, boolean inReader) {
            this.wait = wait;
            this.inReader = inReader;
        }

        void schedule(long delayMs) {
            try {
                timer.schedule(this::check, delayMs, TimeUnit.MILLISECONDS);
            } catch (RejectedExecutionException closed) {
                abandon(wait);
            }
        }

        private void check() {
            Duration age = Duration.between(began, Instant.now());
            try {
                // Until a request proves to be a duplicate, the database may still show the state before it.
                if (!wait.future.isDone() && wait.isJoined()) {
                    ask();
                }
            } catch (TaskNotFoundException e) {
                if (age.compareTo(NOT_FOUND) > 0) {
                    wait.future.completeExceptionally(e);
                }
            } catch (ApiException e) {
                if (!inReader) {
                    Logs.warn("reading task \"" + wait.taskId + "\" from Kafka instead: " + e.getMessage(), null);
                    readKafka();
                }
            } catch (RuntimeException e) {
                wait.future.completeExceptionally(e);
            }
            if (!wait.future.isDone()) {
                schedule(Math.clamp(age.toMillis() / 4, 100, MAX_PAUSE_MS));
            }
        }

        private void ask() {
            if (withheldSince == null) {
                RunInfo run = api.latest(wait.taskId);
                if (!List.of("pending", "running").contains(run.status())) {
                    api.ending(run.runId(), run.status()).ifPresentOrElse(wait.future::complete, () -> {
                        withheldSince = Instant.now();
                        wait.hasTimeout = true;
                        readKafka();
                    });
                }
            } else if (Instant.now().isAfter(withheldSince.plus(GONE))) {
                throw new ResultGoneException("task \"" + wait.taskId
                        + "\" has ended, but the API withholds its result (a mask or a viewer token) and it"
                        + " was not found in Kafka within a minute");
            }
        }

        private void readKafka() {
            if (!inReader) {
                inReader = true;
                reader.add(wait);
            }
        }
    }
}
