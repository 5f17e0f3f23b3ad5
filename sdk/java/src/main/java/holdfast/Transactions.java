package holdfast;

import holdfast.internal.Confinement;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Objects;
import javax.sql.DataSource;

/** Opens the transactions of a transactional tool. Implement it to use a framework's transaction manager. Thread-safe. */
public interface Transactions {
    /** The contents of a transaction. */
    @FunctionalInterface
    interface Work<T> {
        T run(Connection connection) throws Exception;
    }

    /** Runs {@code work} once, in a new transaction on this thread. Returns only after a commit; otherwise rolls back. */
    <T> T execute(Work<T> work) throws Exception;

    /**
     * Returns a view of {@code source} that fails a transactional tool which takes a second connection from it. Use the
     * view throughout the application. The caller still owns and closes {@code source}.
     */
    static DataSource guard(DataSource source) {
        return Confinement.guard(Objects.requireNonNull(source, "source"));
    }

    /** Takes a connection from {@code source} for each transaction. It must come from {@link #guard}. */
    static Transactions of(DataSource source) {
        Confinement.requireGuard(Objects.requireNonNull(source, "source"));
        return new Transactions() {
            @Override
            public <T> T execute(Work<T> work) throws Exception {
                try (Connection connection = source.getConnection()) {
                    boolean autoCommit = connection.getAutoCommit();
                    connection.setAutoCommit(false);
                    try {
                        T result = work.run(connection);
                        connection.commit();
                        connection.setAutoCommit(autoCommit); // not every pool restores it
                        return result;
                    } catch (Throwable error) {
                        try {
                            connection.rollback();
                            connection.setAutoCommit(autoCommit);
                        } catch (SQLException broken) {
                            error.addSuppressed(broken);
                        }
                        throw error;
                    }
                }
            }
        };
    }
}
