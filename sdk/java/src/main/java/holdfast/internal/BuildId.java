package holdfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.reflect.Proxy;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import java.util.zip.ZipEntry;
import java.util.zip.ZipFile;

/** Derives a build ID from the contents of the class path, so equal code in another folder has the same ID. */
final class BuildId {
    private BuildId() {}

    /** Returns null if the code cannot be read. */
    static String of(Registry registry) {
        Set<Path> places = new HashSet<>();
        for (String property : List.of("java.class.path", "jdk.module.path", "jdk.launcher.sourcefile")) {
            for (String place : System.getProperty(property, "").split(File.pathSeparator)) {
                if (!place.isEmpty()) {
                    places.add(Path.of(place).toAbsolutePath().normalize());
                }
            }
        }
        try {
            // A manifest or another class loader may have added the code of the functions.
            Map<String, Object> functions = functions(registry);
            functions.values().stream()
                    .map(function -> function.getClass().getProtectionDomain().getCodeSource())
                    .filter(source -> source != null
                            && source.getLocation() != null
                            && source.getLocation().getProtocol().equals("file"))
                    .forEach(source ->
                            places.add(Path.of(URI.create(source.getLocation().toString()))));
            Set<String> digests = new TreeSet<>();
            // The programs of one class path differ in the class that serves a name.
            functions.forEach((name, function) -> digests.add(name + " " + sourceClass(function)));
            for (Path place : places) {
                digests.addAll(digests(place));
            }
            return Json.sha256(String.join("\n", digests).getBytes(UTF_8)).substring(0, 12);
        } catch (IOException | UncheckedIOException | IllegalArgumentException e) {
            Logs.warn("cannot derive a build ID from the class path; set HOLDFAST_WORKER_BUILD", e);
            return null;
        }
    }

    private static Map<String, Object> functions(Registry registry) {
        Map<String, Object> functions = new HashMap<>();
        registry.tasks.forEach((name, entry) -> functions.put("task " + name, entry.code()));
        registry.tools.forEach((name, entry) ->
                functions.put("tool " + name, entry.function == null ? entry.transactional.function : entry.function));
        return functions;
    }

    /** The name of a lambda or a generated proxy differs between processes after its first "$". */
    private static String sourceClass(Object function) {
        return Proxy.isProxyClass(function.getClass())
                ? ""
                : function.getClass().getName().replaceFirst("[$/].*", "");
    }

    private static List<String> digests(Path place) throws IOException {
        List<String> digests = new ArrayList<>();
        if (Files.isDirectory(place)) {
            try (Stream<Path> files = Files.walk(place)) {
                // The working directory also has logs and data, which change by themselves.
                boolean resources = !Path.of("").toAbsolutePath().startsWith(place);
                for (Path file : files.filter(
                                file -> resources || file.toString().endsWith(".class"))
                        .filter(Files::isRegularFile)
                        .toList()) {
                    digests.add(place.relativize(file) + " " + Json.sha256(Files.readAllBytes(file)));
                }
            }
        } else if (place.toString().endsWith(".java")) {
            digests.add(Json.sha256(Files.readAllBytes(place)));
        } else if (Files.exists(place)) {
            // The directory of a jar has a checksum of each file, and META-INF has the time of the build.
            try (var jar = new ZipFile(place.toFile())) {
                var listing = new StringBuilder();
                jar.stream()
                        .filter(entry ->
                                !entry.isDirectory() && !entry.getName().startsWith("META-INF/"))
                        .sorted(Comparator.comparing(ZipEntry::getName))
                        .forEach(entry -> listing.append(entry.getName())
                                .append(' ')
                                .append(entry.getCrc())
                                .append('\n'));
                digests.add(Json.sha256(listing.toString().getBytes(UTF_8)));
            }
        }
        return digests;
    }
}
