package holdfast.spring;

import holdfast.Task;
import holdfast.client.Enqueuer;
import holdfast.client.Enqueuer.Enqueued;
import holdfast.client.SubmitOptions;
import java.sql.Connection;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Submits tasks in the calling thread's Spring transaction. Thread-safe. */
public class HoldfastTemplate {
    private final PlatformTransactionManager manager;
    private final JdbcTemplate jdbc;
    private final Enqueuer enqueuer;

    /** {@code manager} is a JDBC or JPA transaction manager for the database that has holdfast's schema. */
    public HoldfastTemplate(PlatformTransactionManager manager, Enqueuer enqueuer) {
        this.manager = manager;
        this.jdbc = new JdbcTemplate(SpringTransactions.dataSource(manager));
        this.enqueuer = enqueuer;
    }

    /** Submits a task under a random ID. */
    public <I> Enqueued enqueue(Task<I, ?> task, I input) {
        return enqueue(task, input, SubmitOptions.DEFAULT);
    }

    /**
     * Submits a task that starts if and only if the current transaction commits, or at once if there is none. It fails as
     * {@link Enqueuer#enqueue} does, with a {@code DataAccessException} for an error of the database.
     *
     * @throws IllegalStateException if the current transaction belongs to another transaction manager
     */
    public <I> Enqueued enqueue(Task<I, ?> task, I input, SubmitOptions options) {
        // In a @TransactionalEventListener the transaction is still bound, but will not commit again.
        boolean joins = TransactionSynchronizationManager.isActualTransactionActive()
                && TransactionSynchronizationManager.isSynchronizationActive();
        var transaction = new TransactionTemplate(manager);
        if (!joins) {
            transaction.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        }
        return transaction.execute(status -> {
            if (joins && status.isNewTransaction()) {
                throw new IllegalStateException("the current transaction belongs to another transaction manager, so "
                        + task + " would not commit with it; create a HoldfastTemplate for that manager");
            }
            return jdbc.execute((Connection connection) -> {
                if (joins) {
                    TransactionSynchronizationManager.registerSynchronization(new LateCommit(jdbc));
                }
                return enqueuer.enqueue(connection, task, input, options);
            });
        });
    }

    /** Commits a task that was enqueued from {@code afterCommit}, which looks like an open transaction but is over. */
    private static final class LateCommit implements TransactionSynchronization {
        private final JdbcTemplate jdbc;
        private boolean inTime;

        LateCommit(JdbcTemplate jdbc) {
            this.jdbc = jdbc;
        }

        @Override
        public void afterCommit() {
            inTime = true;
        }

        @Override
        public void afterCompletion(int status) {
            if (status == STATUS_COMMITTED && !inTime) {
                jdbc.execute("COMMIT");
            }
        }
    }
}
