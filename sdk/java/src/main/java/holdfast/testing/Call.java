package holdfast.testing;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.NullNode;
import holdfast.internal.Json;
import java.util.List;

/** A tool call or child task in the simulated ledger. */
public final class Call {
    final String name;
    final String tool;
    final String key;
    final JsonNode request;
    String status = "prepared";
    JsonNode result = NullNode.instance;
    int executions;
    int lookups;
    TestRun<?> child;
    String approval;
    long expiresMs = Long.MAX_VALUE;
    String remoteId;
    long lookupMs = Long.MAX_VALUE;
    int lookupsLeft = Runner.MAX_IDLE_WAKES; // before a run counts as blocked
    long settledMs;
    long settledSequence; // 0 until then

    Call(String name, String tool, String key, JsonNode request) {
        this.name = name;
        this.tool = tool;
        this.key = key;
        this.request = request;
    }

    /** Returns the tool's name, or "holdfast.task" for a child. */
    public String tool() {
        return tool;
    }

    public JsonNode request() {
        return request.deepCopy();
    }

    /** Returns "prepared", "dispatching", "unknown", "succeeded", "failed_final" or "cancelled". */
    public String status() {
        return status;
    }

    public JsonNode result() {
        return result.deepCopy();
    }

    /** Returns how often the tool's function was called. */
    public int executions() {
        return executions;
    }

    /** Returns how often the tool's lookup was called. */
    public int lookups() {
        return lookups;
    }

    /** Returns the child's run, or null for a tool call. */
    public TestRun<?> child() {
        return child;
    }

    /** Returns "pending", "approved", "denied" or "expired", or null if the tool needs no approval. */
    public String approval() {
        return approval;
    }

    boolean awaitsApproval() {
        return status.equals("prepared") && "pending".equals(approval);
    }

    boolean isOpen() {
        return List.of("prepared", "dispatching", "unknown").contains(status);
    }

    void settle(boolean succeeded, JsonNode outcome) {
        status = succeeded ? "succeeded" : "failed_final";
        result = Json.stored(outcome);
    }

    @Override
    public String toString() {
        return '"' + name + "\" (" + (awaitsApproval() ? "needs approval" : status) + ")";
    }
}
