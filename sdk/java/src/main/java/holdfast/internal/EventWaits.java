package holdfast.internal;

import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;

/** Waits for keyed events. Each is a signal wait whose name the pod is asked to listen for. Times are microseconds. */
final class EventWaits {
    private final Journal journal;
    private final Collection<Action<?>> waits;
    private Set<String> sent = Set.of();
    private boolean unanswered; // the pod has yet to look for events that came before a wait
    private long answeredAt;

    /** {@code waits} is a view of the run's unfinished sleeps and signal waits. */
    EventWaits(Journal journal, Collection<Action<?>> waits) {
        this.journal = journal;
        this.waits = waits;
    }

    private List<Action<?>> wanted() {
        return waits.isEmpty()
                ? List.of()
                : waits.stream()
                        .filter(wait -> wait.signal != null && wait.signal.contains("@") && wait.isWanted())
                        .toList();
    }

    /** Makes sure that a commit follows if the pod does not know one of the waits. */
    void register() {
        for (Action<?> wait : wanted()) {
            if (journal.listening.add(wait.name)) {
                journal.add("journal", Json.object("type", "listen", "name", wait.name));
                unanswered = true;
            } else if (!sent.contains(wait.signal) && journal.unsaved.isEmpty()) {
                journal.add();
            }
        }
    }

    /** Returns {@code listen} for a commit. */
    Set<String> listen() {
        sent = new TreeSet<>();
        wanted().forEach(wait -> sent.add(wait.signal));
        return sent;
    }

    /** Notes a commit. The signals that it caused are included in news as of {@code visibleAt}. */
    void committed(long visibleAt) {
        if (unanswered) {
            unanswered = false;
            answeredAt = visibleAt;
        }
    }

    /** Returns false while an event that came first may be unknown to the run. */
    boolean timersMayFire(long asOf) {
        return !unanswered
                && asOf >= answeredAt
                && wanted().stream().allMatch(wait -> journal.listening.contains(wait.name));
    }
}
