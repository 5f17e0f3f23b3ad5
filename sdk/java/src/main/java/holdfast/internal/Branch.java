package holdfast.internal;

import java.util.Collection;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.locks.Condition;

/** The task function, or a function that it runs concurrently. It has a thread, but executes only during its turn. */
final class Branch<T> extends Pending<T> {
    final Callable<? extends T> function;
    final Condition turn;
    Thread thread;
    AwaitedWork work;
    boolean started;
    boolean defeated; // in a race
    boolean stopped; // it must unwind
    boolean loose; // it was stopped during its turn, and unwinds beside the others
    int refusals; // how often it has been told to stop
    Collection<? extends Pending<?>> awaited = List.of();
    int missing; // how many more of those must finish
    T value;
    Throwable error;

    Branch(Run run, Branch<?> owner, Callable<? extends T> function) {
        super(run, owner);
        this.function = function;
        this.turn = run.lock.newCondition();
    }

    /** Returns whether it, or a branch that started it, was stopped. */
    boolean isLost() {
        return stopped || owner != null && owner.isLost();
    }

    /** Returns whether it, or a branch that started it, lost a race. The end of the function stops the others too. */
    boolean lostRace() {
        return defeated || owner != null && owner.lostRace();
    }

    @Override
    T result() {
        if (error != null) {
            throw Failures.rethrow(error);
        }
        return value;
    }
}
