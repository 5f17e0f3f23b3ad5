package holdfast.spring;

import holdfast.FailException;
import holdfast.Transactions;
import holdfast.internal.Confinement;
import java.lang.reflect.Method;
import java.sql.Connection;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.StringUtils;

/** Opens a tool's transactions through a transaction manager, so that the application's data access joins them. */
record SpringTransactions(PlatformTransactionManager manager, DataSource source, TransactionDefinition definition)
        implements Transactions {
    /** A {@code @Transactional} on the method joins too late to set anything, so its settings are copied. */
    static Transactions of(BeanMethod method, BeanFactory beans, String managerName) {
        var declared = new AnnotationTransactionAttributeSource(false)
                .getTransactionAttribute(method.method(), method.owner());
        var definition =
                declared == null ? new DefaultTransactionDefinition() : new DefaultTransactionDefinition(declared);
        if (definition.isReadOnly()
                || definition.getPropagationBehavior() > TransactionDefinition.PROPAGATION_MANDATORY) {
            throw method.refusal(
                    "is a transactional tool, so its @Transactional must join a transaction and allow writes");
        }
        definition.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        String name = managerName.isEmpty() && declared != null ? declared.getQualifier() : managerName;
        var manager = StringUtils.hasText(name)
                ? beans.getBean(name, PlatformTransactionManager.class)
                : beans.getBean(PlatformTransactionManager.class);
        return new SpringTransactions(manager, dataSource(manager), definition);
    }

    /** The managers for JDBC, JPA and Hibernate all have this getter, but no common interface for it. */
    static DataSource dataSource(PlatformTransactionManager manager) {
        Method getter = ReflectionUtils.findMethod(manager.getClass(), "getDataSource");
        if (getter != null && ReflectionUtils.invokeMethod(getter, manager) instanceof DataSource source) {
            return source;
        }
        throw new IllegalStateException("holdfast needs a JDBC or JPA transaction manager with one DataSource, not "
                + manager.getClass().getName());
    }

    @Override
    public <T> T execute(Work<T> work) throws Exception {
        TransactionStatus status = manager.getTransaction(definition);
        T result;
        try {
            result = confined(work);
            TransactionSynchronizationManager.registerSynchronization(new NoWorkAfterCommit(status));
        } catch (Throwable error) {
            try {
                manager.rollback(status);
            } catch (RuntimeException broken) {
                error.addSuppressed(broken);
            }
            throw error;
        }
        manager.commit(status);
        return result;
    }

    private <T> T confined(Work<T> work) throws Exception {
        if (!TransactionSynchronizationManager.hasResource(source)) {
            throw new FailException("the transaction manager does not expose its JDBC connection", "invalid_use", null);
        }
        TransactionSynchronizationManager.registerSynchronization(new NoSecondTransaction());
        Connection connection = DataSourceUtils.getConnection(source);
        try {
            return work.run(connection);
        } finally {
            DataSourceUtils.releaseConnection(connection, source);
        }
    }

    /** Spring suspends a transaction before it starts another, whose writes every attempt would repeat. */
    private static final class NoSecondTransaction implements TransactionSynchronization {
        private boolean ending;

        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE; // before anything else is suspended
        }

        @Override
        public void beforeCompletion() {
            ending = true;
        }

        @Override
        public void suspend() {
            if (!ending) {
                Confinement.refuse("a transactional tool must stay in its transaction; it cannot use REQUIRES_NEW,"
                        + " NOT_SUPPORTED or another transaction manager");
            }
        }
    }
}
