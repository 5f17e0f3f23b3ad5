package holdfast.internal;

import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;

/** The pipes of the pod that started this process. They stay open until it exits. */
final class PodPipes implements Transport.Channel {
    private final FileInputStream input;
    private final FileOutputStream output;

    PodPipes() throws IOException {
        input = new FileInputStream("/dev/fd/3");
        output = new FileOutputStream("/dev/fd/4", true);
    }

    static boolean offered() {
        return System.getenv("HOLDFAST_WORKER_PROTOCOL") != null;
    }

    /** Returns why the offered pipes cannot be used, or null. */
    static String problem() {
        if (!isPipe("/dev/fd/3") || !isPipe("/dev/fd/4")) {
            return "descriptors 3 and 4 are not the pod's pipes; start java directly, not through Maven or Gradle";
        }
        return null;
    }

    /** If a launcher has closed the descriptors, the JVM has reused them for its own files, which must not be written. */
    private static boolean isPipe(String path) {
        try {
            return Files.readAttributes(Path.of(path), BasicFileAttributes.class)
                    .isOther();
        } catch (IOException e) {
            return false;
        }
    }

    @Override
    public int read(byte[] buffer) throws IOException {
        return input.read(buffer);
    }

    @Override
    public void write(byte[] bytes) throws IOException {
        output.write(bytes);
    }
}
