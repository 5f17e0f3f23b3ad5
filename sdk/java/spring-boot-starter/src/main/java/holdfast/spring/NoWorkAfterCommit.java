package holdfast.spring;

import holdfast.internal.Confinement;
import java.util.regex.Pattern;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.event.TransactionalApplicationListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** Rolls back a tool that has left work for after its commit. A resend after a crash would not repeat that work. */
record NoWorkAfterCommit(TransactionStatus status) implements TransactionSynchronization {
    /** Their callbacks only release resources, or do nothing. */
    private static final Pattern DATA_ACCESS = Pattern.compile("(holdfast[.]spring|org[.](hibernate|mybatis"
            + "|springframework[.](jdbc|orm|data[.]jpa|transaction[.]support)))[.].*");

    /** It runs after the other callbacks, because it has the lowest precedence and is registered last. */
    @Override
    public void beforeCommit(boolean readOnly) {
        status.flush(); // entity listeners may publish events
        for (var callback : TransactionSynchronizationManager.getSynchronizations()) {
            String work = lateWork(callback);
            if (work != null) {
                Confinement.refuse("a transactional tool cannot leave work for after its commit, because a crash would"
                        + " lose it: " + work + "; enqueue a task directly or in a BEFORE_COMMIT listener, or do that"
                        + " work in the task's next step");
            }
        }
    }

    /** Returns the name of what the callback would run after the commit, or null. */
    private static String lateWork(TransactionSynchronization callback) {
        Class<?> type = callback.getClass();
        var fields = new DirectFieldAccessor(callback); // Spring has no getter for the listener
        if (fields.isReadableProperty("listener")
                && fields.getPropertyValue("listener") instanceof TransactionalApplicationListener<?> listener) {
            return switch (listener.getTransactionPhase()) {
                case BEFORE_COMMIT, AFTER_ROLLBACK -> null;
                case AFTER_COMMIT, AFTER_COMPLETION -> "the event listener " + listener.getListenerId();
            };
        }
        boolean late = overrides(type, "afterCommit") || overrides(type, "afterCompletion", int.class);
        return late && !DATA_ACCESS.matcher(type.getName()).matches() ? type.getName() : null;
    }

    private static boolean overrides(Class<?> type, String method, Class<?>... parameters) {
        return ClassUtils.getMethod(type, method, parameters).getDeclaringClass() != TransactionSynchronization.class;
    }
}
