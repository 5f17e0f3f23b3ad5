package holdfast;

/** Work that has been started. Like the context, it may be used only by the task function and its branches. */
public interface Handle<T> {
    /**
     * Waits for the result. It may be called any number of times.
     *
     * @throws ActionFailedException if the work failed; a branch throws what its function threw
     */
    T get();

    /**
     * Lets the run succeed while this call is in flight or its outcome is unknown, without this step or branch, and
     * although the work has failed. A branch still ends when the task function returns.
     */
    Handle<T> detach();
}
