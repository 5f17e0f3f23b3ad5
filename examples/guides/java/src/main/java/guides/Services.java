package guides;

import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Stand-ins for the client libraries of other services. They print instead of acting. */
final class Services {
    private static final Map<String, String> PAYMENTS = new HashMap<>();
    private static final Set<String> DEFERRED = ConcurrentHashMap.newKeySet();

    /** The service answered that it will not do this. */
    static final class RefusedException extends IOException {
        RefusedException(String message) {
            super(message);
        }
    }

    /** The service refused the connection, or asked to try later. */
    static final class UnavailableException extends IOException {}

    private Services() {}

    static synchronized String charge(String card, int cents, String idempotencyKey) throws IOException {
        if (card.equals("expired")) {
            throw new RefusedException("the card has expired");
        }
        if (PAYMENTS.putIfAbsent(idempotencyKey, "pay-" + (PAYMENTS.size() + 1)) == null) {
            System.out.println("charged " + card + " " + cents);
            if (card.equals("flaky")) {
                throw new IOException("the response was lost");
            }
        }
        return PAYMENTS.get(idempotencyKey);
    }

    static void sendMail(String to, String subject) throws IOException {
        if (!to.contains("@")) {
            throw new RefusedException("invalid address");
        }
        if (to.startsWith("busy") && DEFERRED.add(to)) {
            throw new UnavailableException();
        }
        System.out.println("mailed " + to + " " + subject);
        if (to.startsWith("flaky")) {
            throw new IOException("the response was lost");
        }
    }

    static void startCheck(String reference) {
        System.out.println("checking " + reference);
    }

    static void scan(String photo) {
        System.out.println("scanned " + photo);
    }

    static String resize(String photo) {
        return "small-" + photo;
    }
}
