package holdfast.client;

import com.fasterxml.jackson.databind.JsonNode;
import java.time.Instant;

/**
 * A call that waits for an operator's approval.
 *
 * @param request a null node if the token may not read payloads
 * @param expiresAt null if it waits without a limit
 */
public record Approval(
        String operationId,
        String taskId,
        String runId,
        String stepId,
        String toolName,
        JsonNode request,
        String requestDigest,
        Instant requestedAt,
        Instant expiresAt) {
    static Approval of(JsonNode item) {
        return new Approval(
                item.get("operation_id").asText(),
                item.get("task_id").asText(),
                item.get("run_id").asText(),
                item.get("step_id").asText(),
                item.get("tool_name").asText(),
                item.path("request"),
                item.get("request_digest").asText(),
                Event.time(item.path("requested_at")),
                Event.time(item.path("expires_at")));
    }
}
