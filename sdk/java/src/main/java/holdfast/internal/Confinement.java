package holdfast.internal;

import holdfast.Transactions;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;
import java.util.concurrent.Callable;
import javax.sql.DataSource;

/** Keeps the thread of a transactional tool from taking a second connection from the source of its transaction. */
public final class Confinement {
    private static final ThreadLocal<Confinement> CURRENT = new ThreadLocal<>();
    private static final String REFUSAL = "a transactional tool cannot use a second connection, because each attempt"
            + " would repeat those writes; use the Connection that it receives";
    private static final String UNGUARDED = "a transactional tool needs a DataSource that can refuse it a second"
            + " connection; wrap the pool in Transactions.guard() where it is created, and use only that view";

    /** Marks a source that calls {@link #beforeConnection}. */
    public interface Guarded extends DataSource {}

    private final Set<Object> sources = Collections.newSetFromMap(new IdentityHashMap<>());
    private boolean inFunction;
    private String refusal;

    private Confinement() {}

    /** Runs a transaction, and notes which guarded sources it is opened from. */
    static <T> T transaction(Transactions database, Transactions.Work<T> work) throws Exception {
        CURRENT.set(new Confinement());
        try {
            return database.execute(work);
        } finally {
            CURRENT.remove();
        }
    }

    /** Runs the tool's function inside {@link #transaction}. A refusal fails it even if it was caught or wrapped. */
    static <T> T function(Callable<T> function) throws Exception {
        Confinement state = CURRENT.get();
        if (state.sources.isEmpty()) {
            throw Failures.invalidUse(UNGUARDED);
        }
        state.inFunction = true; // also during the commit, whose callbacks every attempt runs
        try {
            T result = function.call();
            if (state.refusal == null) {
                return result;
            }
        } catch (Exception error) {
            if (state.refusal == null) {
                state.inFunction = false;
                throw error;
            }
        }
        state.inFunction = false;
        throw Failures.invalidUse(state.refusal);
    }

    /** Throws FailException, and fails this thread's tool even if its function catches that. */
    public static void refuse(String why) {
        if (CURRENT.get() != null) {
            CURRENT.get().refusal = why;
        }
        throw Failures.invalidUse(why);
    }

    /** Throws IllegalArgumentException for a bare pool. */
    public static void requireGuard(DataSource source) {
        if (!(source instanceof Guarded)) {
            throw new IllegalArgumentException(UNGUARDED);
        }
    }

    /** Call it before {@code source} gives out a connection. Throws FailException. */
    public static void beforeConnection(Object source) {
        Confinement state = CURRENT.get();
        if (state != null && !state.inFunction) {
            state.sources.add(source);
        } else if (state != null && state.sources.contains(source) && !drawsId()) {
            refuse(REFUSAL);
        }
    }

    /** Hibernate's table generators use their own connection. A repetition only leaves a gap, as with a sequence. */
    private static boolean drawsId() {
        return StackWalker.getInstance()
                .walk(frames -> frames.anyMatch(frame -> frame.getClassName().startsWith("org.hibernate.id.")));
    }

    public static DataSource guard(DataSource source) {
        Class<?>[] types = {Guarded.class};
        return (DataSource) Proxy.newProxyInstance(
                Confinement.class.getClassLoader(), types, (proxy, method, arguments) -> {
                    if (method.getName().equals("equals")) {
                        return proxy == arguments[0];
                    } else if (method.getName().equals("getConnection")) {
                        beforeConnection(source);
                    }
                    try {
                        return method.invoke(source, arguments);
                    } catch (InvocationTargetException e) {
                        throw e.getCause();
                    }
                });
    }
}
