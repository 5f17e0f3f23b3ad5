package holdfast.internal;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * Interrupts an attempt, and keeps it alive for the job or process that it was waiting for. An interrupt ends only the
 * wait, so that work would go on beside the next attempt or an undo. Create it on the attempt's thread.
 */
final class AwaitedWork {
    private static final long POLL_MS = 50;
    private static final long START_TIME_ERROR_MS = 2000; // Linux gives the boot time in whole seconds
    /** Waits for work in other threads that cannot be found afterwards. */
    private static final Set<String> JOINS = Set.of(
            "java.lang.Thread.join",
            "java.util.concurrent.CompletableFuture.get",
            "java.util.concurrent.ExecutorCompletionService.poll",
            "java.util.concurrent.ExecutorCompletionService.take",
            "java.util.concurrent.ForkJoinPool.awaitTermination",
            "java.util.concurrent.ForkJoinTask.get",
            "java.util.concurrent.ThreadPerTaskExecutor.awaitTermination",
            "java.util.concurrent.ThreadPoolExecutor.awaitTermination");

    private final Thread thread = Thread.currentThread();
    private final long beganMs = System.currentTimeMillis();
    private volatile Future<?> job;
    private volatile List<Thread> cancelledBefore = List.of();
    private volatile boolean awaitedProcess;
    private volatile boolean ended;

    /** Calls the function on the attempt's thread. After an interrupt, it returns when that work has ended too. */
    <T> T call(Callable<T> function) throws Exception {
        try {
            return function.call();
        } finally {
            ended = true;
            if (job != null) {
                await(job::isDone);
                cancelledJobs().stream()
                        .filter(other -> !cancelledBefore.contains(other))
                        .forEach(other -> await(() -> !executesCancelledJob(other)));
            }
            if (awaitedProcess) {
                ownProcesses().forEach(process -> await(() -> !process.isAlive()));
            }
        }
    }

    /** May be called on any thread. */
    void interrupt() {
        if (LockSupport.getBlocker(thread) instanceof Future<?> future) {
            cancelledBefore = cancelledJobs();
            job = future;
        }
        awaitedProcess = Arrays.stream(thread.getStackTrace())
                .anyMatch(frame -> frame.getClassName().startsWith("java.lang.Process")
                        && frame.getMethodName().equals("waitFor"));
        thread.interrupt();
    }

    /** Like {@link #interrupt}, but first lets one of the {@link #JOINS} end. */
    void interruptAfterJoins() {
        if (ended) {
            return;
        }
        if (isJoining()) {
            Threads.after(POLL_MS, this::interruptAfterJoins);
        } else {
            interrupt();
        }
    }

    /** The JDK's own waits do not count, because HttpClient.send() cancels its request when it is interrupted. */
    private boolean isJoining() {
        StackTraceElement[] frames = thread.getStackTrace();
        for (int i = 0; i + 1 < frames.length; i++) {
            if (JOINS.contains(frames[i].getClassName() + "." + frames[i].getMethodName())) {
                return !frames[i + 1].getClassName().startsWith("jdk.");
            }
        }
        return false;
    }

    /** A future is done as soon as it is cancelled, as by invokeAll(), although its code may ignore the interrupt. */
    private static List<Thread> cancelledJobs() {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(AwaitedWork::executesCancelledJob)
                .toList();
    }

    private static boolean executesCancelledJob(Thread other) {
        if (!other.isInterrupted()) {
            return false;
        }
        var classes = Arrays.stream(other.getStackTrace())
                .map(StackTraceElement::getClassName)
                .toList();
        return classes.contains(FutureTask.class.getName()) && !classes.contains(AwaitedWork.class.getName());
    }

    /** Linux knows which thread has started a process. For a virtual thread, the start time must do. */
    private List<ProcessHandle> ownProcesses() {
        var children = ProcessHandle.current().children();
        if (!Threads.areVirtual()) {
            try {
                var own = List.of(
                        Files.readString(Path.of("/proc/thread-self/children")).split(" "));
                return children.filter(child -> own.contains(Long.toString(child.pid())))
                        .toList();
            } catch (IOException e) {
                // Not Linux.
            }
        }
        Instant since = Instant.ofEpochMilli(beganMs - START_TIME_ERROR_MS);
        return children.filter(
                        child -> !child.info().startInstant().orElse(since).isBefore(since))
                .toList();
    }

    private static void await(BooleanSupplier condition) {
        while (!condition.getAsBoolean()) {
            Thread.interrupted();
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(POLL_MS));
        }
    }
}
