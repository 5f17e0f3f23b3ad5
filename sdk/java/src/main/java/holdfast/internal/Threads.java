package holdfast.internal;

import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;

/** The threads that execute application code, and the one that executes timers. */
final class Threads {
    static final ScheduledThreadPoolExecutor TIMERS = new ScheduledThreadPoolExecutor(1, daemons("holdfast-timer"));
    private static final ClassLoader LOADER = Thread.currentThread().getContextClassLoader();
    private static final ThreadFactory FACTORY = areVirtual()
            ? Thread.ofVirtual().inheritInheritableThreadLocals(false).factory()
            : daemons("holdfast");

    static {
        TIMERS.setRemoveOnCancelPolicy(true);
    }

    private Threads() {}

    /** Virtual threads are not preempted, so steps that compute for long need platform threads. */
    static boolean areVirtual() {
        return !"false".equals(System.getProperty("holdfast.virtualThreads"));
    }

    /** Runs the job on a new thread. A pool would pass thread-local values from one tenant's run to another's. */
    static void start(Runnable job) {
        Thread thread = FACTORY.newThread(guarded(job));
        thread.setContextClassLoader(LOADER);
        thread.start();
    }

    static Future<?> after(long ms, Runnable job) {
        return TIMERS.schedule(guarded(job), ms, TimeUnit.MILLISECONDS);
    }

    static long monotonicMs() {
        return System.nanoTime() / 1_000_000;
    }

    /** Otherwise the exception would stay in a future that nobody reads. */
    static Runnable guarded(Runnable job) {
        return () -> {
            try {
                job.run();
            } catch (Throwable e) {
                Logs.warn("an internal job of the SDK failed", e);
            }
        };
    }

    private static ThreadFactory daemons(String name) {
        return Thread.ofPlatform()
                .name(name + "-", 1)
                .daemon()
                .inheritInheritableThreadLocals(false)
                .factory();
    }
}
