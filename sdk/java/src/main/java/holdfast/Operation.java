package holdfast;

/**
 * The call that a tool or lookup is executing.
 *
 * @param id the operation's ID in the ledger
 * @param key the same in every attempt; pass it to the remote system as the idempotency key
 * @param attempt counts from 1
 * @param traceparent the W3C trace context, or null
 * @param epoch the run's lease epoch; a remote system can refuse a lower one than it has seen for this run
 * @param requestDigest a later completion must quote it, with the operation's and the run's ID
 * @param remoteId in a lookup, the ID from {@link AcceptedException}; otherwise null
 * @param undone in the undo of a call, that call; otherwise null
 */
public record Operation(
        String id,
        String key,
        int attempt,
        String tenantId,
        String taskId,
        String runId,
        String traceparent,
        long epoch,
        String requestDigest,
        String remoteId,
        UndoneCall undone) {
    /** Creates a call that undoes no other. */
    public Operation(
            String id,
            String key,
            int attempt,
            String tenantId,
            String taskId,
            String runId,
            String traceparent,
            long epoch,
            String requestDigest,
            String remoteId) {
        this(id, key, attempt, tenantId, taskId, runId, traceparent, epoch, requestDigest, remoteId, null);
    }
}
