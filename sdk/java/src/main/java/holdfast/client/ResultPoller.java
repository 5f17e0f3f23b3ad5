package holdfast.client;

import holdfast.HoldfastException;
import holdfast.internal.Logs;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.stream.Gatherers;

/**
 * Asks the HTTP API about waits that Kafka may never answer. Thread-safe. A task is looked up when its wait begins, and
 * when its run has ended. In between, runs share their requests.
 */
final class ResultPoller {
    private static final Duration NOT_FOUND = Duration.ofSeconds(5); // another process may have just submitted the task
    private static final Duration GONE = Duration.ofMinutes(1);
    private static final long MIN_PAUSE_MS = 125;
    private static final long MAX_PAUSE_MS = 8000;
    private static final int MAX_RUNS = 50; // of one request
    private static final int THREADS = 4;

    private final Api api;
    private final ResultReader reader;
    private final Set<Wait> waits = ConcurrentHashMap.newKeySet();
    private final Map<Long, List<Poll>> rounds = new HashMap<>(); // by time; guarded by this
    private final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(
            THREADS, Thread.ofPlatform().name("holdfast-api").daemon().factory());

    ResultPoller(Api api, ResultReader reader) {
        this.api = api;
        this.reader = reader;
    }

    void add(Wait wait, boolean inReader) {
        waits.add(wait);
        wait.future.whenComplete((event, error) -> waits.remove(wait));
        var poll = new Poll(wait, inReader);
        schedule(poll::check, 0, List.of(poll));
    }

    void close() {
        timer.shutdownNow();
        waits.forEach(ResultPoller::abandon);
    }

    private static void abandon(Wait wait) {
        wait.future.completeExceptionally(new HoldfastException("the client was closed during the wait"));
    }

    private static long nowMs() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
    }

    private void schedule(Runnable work, long delayMs, List<Poll> polls) {
        try {
            timer.schedule(work, delayMs, TimeUnit.MILLISECONDS);
        } catch (RejectedExecutionException closed) {
            polls.forEach(poll -> abandon(poll.wait));
        }
    }

    /** The pause doubles with age. Each is a multiple of the shorter ones, so polls fall due together. */
    private void pause(Poll poll) {
        long now = nowMs();
        long pause = Math.clamp(
                MIN_PAUSE_MS * Long.highestOneBit(poll.age().toMillis() / 4 / MIN_PAUSE_MS),
                MIN_PAUSE_MS,
                MAX_PAUSE_MS);
        long due = (Math.floorDiv(now, pause) + 1) * pause;
        if (joinRound(due, poll)) {
            schedule(() -> runRound(due), due - now, List.of(poll));
        }
    }

    /** Returns whether the round is new. */
    private synchronized boolean joinRound(long due, Poll poll) {
        List<Poll> round = rounds.computeIfAbsent(due, time -> new ArrayList<>());
        round.add(poll);
        return round.size() == 1;
    }

    private synchronized List<Poll> takeRound(long due) {
        return rounds.remove(due);
    }

    private void runRound(long due) {
        List<Poll> polls = takeRound(due);
        polls.removeIf(poll -> poll.wait.future.isDone());
        List<Poll> watched = polls.stream().filter(poll -> poll.runId != null).toList();
        polls.removeIf(poll -> poll.runId != null);
        polls.forEach(poll -> schedule(poll::check, 0, List.of(poll)));
        watched.stream().gather(Gatherers.windowFixed(MAX_RUNS)).forEach(this::checkRuns);
    }

    private void checkRuns(List<Poll> polls) {
        Set<String> open;
        try {
            open = api.openRuns(polls.stream().map(poll -> poll.runId).toList());
        } catch (RuntimeException e) {
            for (Poll poll : polls) {
                poll.fail(e);
                pause(poll);
            }
            return;
        }
        for (Poll poll : polls) {
            if (open.contains(poll.runId)) {
                pause(poll);
            } else {
                poll.runId = null; // a retry or continuation may have followed it
                schedule(poll::check, 0, List.of(poll));
            }
        }
    }

    /** Belongs to one thread at a time. */
    private final class Poll {
        private final Wait wait;
        private final Instant began = Instant.now();
        private boolean inReader;
        private Instant withheldSince;
        private String runId; // the task's latest run, while it is open

        Poll(Wait wait, boolean inReader) {
            this.wait = wait;
            this.inReader = inReader;
        }

        private Duration age() {
            return Duration.between(began, Instant.now());
        }

        private void check() {
            try {
                // Until a request proves to be a duplicate, the database may still show the state before it.
                if (!wait.future.isDone() && wait.isJoined()) {
                    ask();
                }
            } catch (RuntimeException e) {
                fail(e);
            }
            if (!wait.future.isDone()) {
                pause(this);
            }
        }

        private void fail(RuntimeException error) {
            if (error instanceof ApiException) {
                if (!inReader) {
                    Logs.warn("reading task \"" + wait.taskId + "\" from Kafka instead: " + error.getMessage(), null);
                    readKafka();
                }
            } else if (!(error instanceof TaskNotFoundException) || age().compareTo(NOT_FOUND) > 0) {
                wait.future.completeExceptionally(error);
            }
        }

        private void ask() {
            if (withheldSince == null) {
                RunInfo run = api.latest(wait.taskId);
                if (Api.isOpen(run.status())) {
                    runId = run.runId();
                } else {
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
