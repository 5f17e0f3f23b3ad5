package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static unit.Tasks.ECHO;
import static unit.Tasks.start;

import holdfast.StepOptions;
import holdfast.Undo;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The next attempt of a step follows the work that the interrupted one was waiting for. */
class AwaitedWorkTest {
    @TempDir
    Path folder;

    /** Returns whether the file "done" exists when the attempt after {@code first} begins. */
    private Object finishedBeforeNextAttempt(Callable<?> first) {
        // The runner waits for interrupted code only in a task with undos.
        var options =
                StepOptions.DEFAULT.attempts(2).delay(Duration.ofMillis(1)).undo(Undo.of(ECHO, ""));
        var repeated = new AtomicBoolean();
        return start(ctx -> ctx.step("work", Boolean.class, options.timeout(Duration.ofSeconds(1)), () -> {
                    if (!repeated.getAndSet(true)) {
                        first.call();
                        Thread.sleep(Long.MAX_VALUE);
                    }
                    return Files.exists(folder.resolve("done"));
                }))
                .result();
    }

    private Process program(int seconds) throws IOException {
        return new ProcessBuilder("sh", "-c", "sleep " + seconds + "; touch done")
                .directory(folder.toFile())
                .start();
    }

    private Object job() {
        try {
            return program(2).onExit().join();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Test
    void aProcess() {
        assertEquals(true, finishedBeforeNextAttempt(() -> program(2).waitFor()));
    }

    @Test
    void aJobOfAnExecutor() {
        var pool = Executors.newSingleThreadExecutor();
        try {
            assertEquals(
                    true, finishedBeforeNextAttempt(() -> pool.submit(this::job).get()));
        } finally {
            pool.shutdown();
        }
    }

    @Test
    void aCompletableFuture() {
        assertEquals(
                true,
                finishedBeforeNextAttempt(
                        () -> CompletableFuture.supplyAsync(this::job).get()));
    }

    @Test
    void aThread() {
        assertEquals(true, finishedBeforeNextAttempt(() -> {
            var thread = new Thread(this::job);
            thread.start();
            thread.join();
            return null;
        }));
    }

    @Test
    void theEndOfAnExecutor() {
        var pool = Executors.newSingleThreadExecutor();
        assertEquals(true, finishedBeforeNextAttempt(() -> {
            pool.submit(this::job);
            pool.shutdown();
            return pool.awaitTermination(1, TimeUnit.MINUTES);
        }));
    }

    @Test
    void aJobOfAForkJoinPool() {
        var pool = new ForkJoinPool(1);
        try {
            assertEquals(
                    true, finishedBeforeNextAttempt(() -> pool.submit(this::job).get()));
        } finally {
            pool.shutdown();
        }
    }

    @Test
    void aCancelledJobThatIgnoresTheInterrupt() {
        var pool = Executors.newFixedThreadPool(2);
        Callable<Object> reads = () -> program(2).getInputStream().readAllBytes();
        Callable<Object> sleeps = () -> {
            Thread.sleep(Long.MAX_VALUE);
            return null;
        };
        try {
            assertEquals(true, finishedBeforeNextAttempt(() -> pool.invokeAll(List.of(sleeps, reads))));
        } finally {
            pool.shutdown();
        }
    }

    @Test
    void theStepCanStillDestroyItsProcess() {
        assertEquals(false, finishedBeforeNextAttempt(() -> {
            Process process = program(30);
            try {
                return process.waitFor();
            } finally {
                process.destroy();
            }
        }));
    }

    @Test
    void aRequestIsStillCancelled() throws IOException {
        try (var silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            var request = HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + silent.getLocalPort()));
            var client = HttpClient.newHttpClient();
            var ignored = HttpResponse.BodyHandlers.discarding();
            assertEquals(false, finishedBeforeNextAttempt(() -> client.send(request.build(), ignored)));
        }
    }
}
