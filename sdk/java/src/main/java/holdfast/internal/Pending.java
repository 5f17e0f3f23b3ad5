package holdfast.internal;

import holdfast.Handle;
import java.util.ArrayList;
import java.util.List;

/** Something that a branch can wait for. Its fields are guarded by the run's lock. */
abstract class Pending<T> implements Handle<T> {
    /** The place of a result: by time, a timer losing a tie, then by arrival. */
    record Order(long micros, boolean timer, long sequence) implements Comparable<Order> {
        static final Order FIRST = new Order(0, false, 0);

        boolean isBefore(Order other) {
            return micros != other.micros ? micros < other.micros : !timer && other.timer;
        }

        @Override
        public int compareTo(Order other) {
            return isBefore(other) ? -1 : other.isBefore(this) ? 1 : Long.compare(sequence, other.sequence);
        }
    }

    final Run run;
    final Branch<?> owner; // the branch that started it; null for the task function
    final List<Branch<?>> waiters = new ArrayList<>(1);
    boolean done;
    boolean used; // something has waited for it or raced it
    boolean observed; // the function has received the result
    boolean detached;
    Order order = Order.FIRST;
    int endPosition; // how many actions existed when it finished

    Pending(Run run, Branch<?> owner) {
        this.run = run;
        this.owner = owner;
    }

    /** Returns the result or throws the failure. It may execute application code, so the lock is not held. */
    abstract T result();

    @Override
    public final T get() {
        run.asBranch(branch -> {
            run.branches.await(branch, List.of(this), true);
            observed = true;
            return null;
        });
        return result();
    }

    @Override
    public Handle<T> detach() {
        run.asBranch(branch -> detached = true);
        return this;
    }
}
