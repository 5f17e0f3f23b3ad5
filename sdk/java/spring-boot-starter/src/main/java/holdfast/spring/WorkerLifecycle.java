package holdfast.spring;

import holdfast.App;
import holdfast.Worker;
import java.util.Optional;
import java.util.concurrent.Semaphore;
import org.springframework.context.SmartLifecycle;
import org.springframework.util.StringUtils;

/** Serves the app while the context runs. It stops before any bean, such as the connection pool, is destroyed. */
final class WorkerLifecycle implements SmartLifecycle {
    private final App app;
    private final HoldfastProperties.Worker properties;
    private final Semaphore stopped = new Semaphore(0);
    private volatile Worker worker;

    WorkerLifecycle(App app, HoldfastProperties.Worker properties) {
        this.app = app;
        this.properties = properties;
    }

    /** Starts before the web server and stops after it, because a request may wait for a task. */
    @Override
    public int getPhase() {
        return DEFAULT_PHASE - 4096;
    }

    @Override
    public void start() {
        if (!hasWork()) {
            return;
        }
        worker = StringUtils.hasText(properties.socket()) ? app.connectTo(properties.socket()) : app.connect();
        // The SDK has only daemon threads, so an application without a web server would exit.
        var keepAlive = new Thread(stopped::acquireUninterruptibly, "holdfast-keep-alive");
        keepAlive.setDaemon(false);
        keepAlive.start();
    }

    @Override
    public void stop() {
        try {
            Optional.ofNullable(properties.stopTimeout()).ifPresentOrElse(worker::stop, worker::close);
        } finally {
            worker = null;
            stopped.release();
        }
    }

    @Override
    public boolean isRunning() {
        return worker != null;
    }

    /** Returns why a process that should get work does not. */
    Optional<String> problem() {
        Worker current = worker;
        return current != null ? current.problem() : hasWork() ? Optional.of("stopped") : Optional.empty();
    }

    private boolean hasWork() {
        return properties.enabled()
                && !(app.registry().tasks.isEmpty() && app.registry().tools.isEmpty());
    }
}
