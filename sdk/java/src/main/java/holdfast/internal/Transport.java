package holdfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import holdfast.App;
import java.io.ByteArrayOutputStream;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.locks.ReentrantLock;

/** The worker process: its hooks, and the pipes to the pod. */
public final class Transport {
    static final int PROTOCOL = 3;

    private final OutputStream output;
    private final ReentrantLock writing = new ReentrantLock();

    private Transport(OutputStream output) {
        this.output = output;
    }

    /** Serves the pod until it closes the input pipe, and returns the exit status. */
    public static int serve(Registry registry) {
        if (System.getenv("HOLDFAST_WORKER_PROTOCOL") == null) {
            System.err.println(
                    "holdfast: a pod must start this program: run \"holdfast up APP.jar\", or set it as the command of"
                            + " a [worker.NAME] section");
            return 2;
        } else if (Integer.parseInt(System.getenv().getOrDefault("HOLDFAST_WORKER_PROTOCOL_MAX", "1")) < PROTOCOL) {
            System.err.println("holdfast: this SDK needs holdfast 0.4.0 or later; upgrade the pod");
            return 2;
        } else if (!isPipe("/dev/fd/3") || !isPipe("/dev/fd/4")) {
            System.err.println(
                    "holdfast: descriptors 3 and 4 are not the pod's pipes; start java directly, not through Maven or"
                            + " Gradle");
            return 2;
        }
        Logs.capture();
        try {
            for (App.Work hook : registry.startHooks) {
                hook.run();
            }
        } catch (Throwable e) {
            Logs.warn("a start hook failed", e);
            return 1;
        }
        try (var input = new FileInputStream("/dev/fd/3")) {
            new Transport(new FileOutputStream("/dev/fd/4", true)).run(registry, input);
            return 0;
        } catch (Throwable e) {
            Logs.warn("the worker cannot continue", e);
            return 1;
        } finally {
            for (App.Work hook : registry.stopHooks) {
                try {
                    hook.run();
                } catch (Throwable e) {
                    Logs.warn("a stop hook failed", e);
                }
            }
        }
    }

    /** If a launcher has closed the descriptors, the JVM has reused them for its own files, which must not be written. */
    private static boolean isPipe(String path) {
        try {
            return Files.readAttributes(Path.of(path), java.nio.file.attribute.BasicFileAttributes.class)
                    .isOther();
        } catch (IOException e) {
            return false;
        }
    }

    private void run(Registry registry, InputStream input) throws IOException {
        var worker = new Worker(registry, this::send);
        send(0, "hello", registry.hello());
        var line = new ByteArrayOutputStream();
        byte[] buffer = new byte[65_536];
        try {
            for (int count = input.read(buffer); count > 0; count = input.read(buffer)) {
                int start = 0;
                for (int i = 0; i < count; i++) {
                    if (buffer[i] == '\n') {
                        line.write(buffer, start, i - start);
                        String[] parts = line.toString(UTF_8).split(" ", 3);
                        line = new ByteArrayOutputStream(); // reset() would keep the memory of the longest line
                        start = i + 1;
                        worker.receive(Long.parseLong(parts[0]), parts[1], Json.parse(parts[2]));
                    }
                }
                line.write(buffer, start, count - start);
            }
        } finally {
            worker.close();
        }
    }

    private void send(long id, String verb, JsonNode body) {
        byte[] head = (id + " " + verb + " ").getBytes(UTF_8);
        byte[] json = Json.bytes(body);
        byte[] line = ByteBuffer.allocate(head.length + json.length + 1)
                .put(head)
                .put(json)
                .put((byte) '\n')
                .array();
        writing.lock();
        try {
            output.write(line);
        } catch (IOException podHasGone) {
            // The reader is about to reach the end of its pipe, and ends the process.
        } finally {
            writing.unlock();
        }
    }
}
