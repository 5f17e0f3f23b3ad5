package holdfast.internal;

import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** The threads that execute application code, and the one that executes timers. */
final class Threads {
    static final ScheduledThreadPoolExecutor TIMERS = new ScheduledThreadPoolExecutor(1, daemons("holdfast-timer"));
    private static final ClassLoader LOADER = Thread.currentThread().getContextClassLoader();
    private static final ExecutorService VIRTUAL = virtualThreads();
    private static final ExecutorService POOL =
            VIRTUAL == null ? Executors.newCachedThreadPool(daemons("holdfast")) : VIRTUAL;

    static {
        TIMERS.setRemoveOnCancelPolicy(true);
    }

    private Threads() {}

    static boolean areVirtual() {
        return VIRTUAL != null;
    }

    /** Runs the job at once on a thread of its own. */
    static Future<?> start(Runnable job) {
        return POOL.submit(() -> {
            Thread.currentThread().setContextClassLoader(LOADER);
            guarded(job).run();
        });
    }

    static Future<?> after(long ms, Runnable job) {
        return TIMERS.schedule(guarded(job), ms, TimeUnit.MILLISECONDS);
    }

    static long monotonicMs() {
        return System.nanoTime() / 1_000_000;
    }

    /** An executor would keep the exception in a future that nobody reads. */
    static Runnable guarded(Runnable job) {
        return () -> {
            try {
                job.run();
            } catch (Throwable e) {
                Logs.warn("an internal job of the SDK failed", e);
            }
        };
    }

    private static ExecutorService virtualThreads() {
        if (Runtime.version().feature() < 21 || "false".equals(System.getProperty("holdfast.virtualThreads"))) {
            return null;
        }
        try {
            return (ExecutorService)
                    Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    private static ThreadFactory daemons(String name) {
        var count = new AtomicInteger();
        return job -> {
            var thread = new Thread(null, job, name + "-" + count.incrementAndGet(), 0, false);
            thread.setDaemon(true);
            return thread;
        };
    }
}
