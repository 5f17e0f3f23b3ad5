package holdfast;

import java.util.Objects;

/**
 * The outcome of one input of a batch.
 *
 * @param output the output of the input's task; may be null
 * @param error if not null, the task fails with it, without further attempts
 * @param <O> the output
 */
public record BatchResult<O>(O output, Exception error) {
    public static <O> BatchResult<O> of(O output) {
        return new BatchResult<>(output, null);
    }

    public static <O> BatchResult<O> failed(Exception error) {
        return new BatchResult<>(null, Objects.requireNonNull(error, "error"));
    }
}
