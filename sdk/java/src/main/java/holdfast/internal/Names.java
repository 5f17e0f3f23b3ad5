package holdfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.math.BigInteger;
import java.time.Duration;
import java.util.UUID;
import java.util.regex.Pattern;

/** Checks of names, IDs and durations. Each throws IllegalArgumentException. */
public final class Names {
    public static final long MAX_RETRY_MS = Duration.ofDays(366).toMillis();
    private static final Pattern IDENTIFIER = Pattern.compile("[A-Za-z0-9_.:-]{1,64}");
    private static final Pattern PRINTABLE =
            Pattern.compile("[^\\p{Cc}\\p{Cs}\\x{2028}-\\x{202e}\\x{2066}-\\x{2069}\\x{feff}]{1,200}");
    private static final int MAX_NAME = 1000;
    private static final Duration LONGEST = Duration.ofDays(365_000); // in microseconds, a deadline still fits a long

    private Names() {}

    /** A version 7 UUID. These are ordered by time, so PostgreSQL adds them to index pages that are in its cache. */
    public static String newId() {
        UUID random = UUID.randomUUID();
        long high = System.currentTimeMillis() << 16 | 0x7000 | random.getMostSignificantBits() & 0xfff;
        return new UUID(high, random.getLeastSignificantBits()).toString();
    }

    public static String identifier(String what, String name) {
        if (name == null || !IDENTIFIER.matcher(name).matches()) {
            throw invalid(what, name, "1 to 64 characters of A-Z a-z 0-9 _ . : -");
        }
        return name;
    }

    public static String id(String what, String id) {
        if (id == null || !PRINTABLE.matcher(id).matches()) {
            throw invalid(what, id, "1 to 200 printable characters");
        }
        return id;
    }

    /** Checks the name of a step or patch, which the journal stores as it is. */
    static String stored(String what, String name) {
        if (Json.unstorable(bounded(what, name)) >= 0) {
            throw invalid(what, name, "text without U+0000 or half a surrogate pair");
        }
        return name;
    }

    /** Returns the ledger's name for a call or child. A name that it cannot store is shortened and hashed. */
    public static String operation(String name) {
        return shortened(stored("the name of a call or child", name));
    }

    /** Returns the ledger's name for the undo that a step would have. */
    public static String undoOf(String step) {
        return shortened(step + ".undo");
    }

    private static String shortened(String name) {
        if (IDENTIFIER.matcher(name).matches()) {
            return name;
        }
        String readable = name.replaceAll("[^A-Za-z0-9_.:-]", "_");
        String hash = Json.sha256(name.getBytes(UTF_8)).substring(0, 24);
        return readable.substring(0, Math.min(39, readable.length())) + "-" + hash;
    }

    /** Returns the name of the signal that a keyed event becomes. */
    public static String eventSignal(String name, Object key) {
        boolean integer = key instanceof Integer || key instanceof Long || key instanceof BigInteger;
        if (!(integer || key instanceof String || key instanceof UUID)) {
            throw invalid("event key", key, "a string, an integer or a UUID");
        }
        String escaped = id("event key", key.toString()).replace("%", "%25").replace(" ", "%20");
        return identifier("event name", name) + "@" + escaped;
    }

    public static long inRange(String what, long value, long least, long most) {
        if (value < least || value > most) {
            throw new IllegalArgumentException(what + " must be from " + least + " to " + most + ", not " + value);
        }
        return value;
    }

    public static long effectVersion(int version) {
        return inRange("the effect version", version, 1, 1_000_000);
    }

    /** Rounds up, so that no wait ends early. A negative duration is 0, and one beyond 1,000 years is 1,000 years. */
    public static long millis(Duration duration) {
        if (duration.isNegative()) {
            return 0;
        }
        return (duration.compareTo(LONGEST) > 0 ? LONGEST : duration)
                .plusNanos(999_999)
                .toMillis();
    }

    private static String bounded(String what, String name) {
        if (name == null || name.isEmpty() || name.length() > MAX_NAME) {
            throw invalid(what, name, "1 to " + MAX_NAME + " characters");
        }
        return name;
    }

    private static IllegalArgumentException invalid(String what, Object value, String wanted) {
        return new IllegalArgumentException(
                what + " \"" + Failures.clip(String.valueOf(value), 80) + "\" must be " + wanted);
    }
}
