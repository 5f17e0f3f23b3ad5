// Execution of tool functions (docs/WORKER-PROTOCOL.md, "Tool calls").
import type { Tool } from "./app.js";
import { describe, NotSent, Rejected } from "./errors.js";
import type { Invocation } from "./protocol.js";
import { plain } from "./values.js";

export const TOOL_VERBS = ["invoke"];

/** Returns the verb and body that report the outcome. */
export async function runTool(tool: Tool, call: Invocation): Promise<[string, unknown]> {
  const op = {
    id: call.operation_id,
    key: call.key,
    attempt: call.attempt,
    tenantId: call.tenant_id,
    taskId: call.task_id,
    runId: call.run_id,
    traceparent: call.traceparent ?? undefined,
  };
  try {
    if (Date.now() >= call.start_before_ms) throw new NotSent("the call reached the function after its deadline");
    return ["succeeded", plain(`the result of ${tool.name}`, await tool.run(op, call.request as never))];
  } catch (error) {
    const failure = describe(error);
    if (error instanceof Rejected) return [error.replayed ? "rejected_again" : "rejected", failure];
    if (error instanceof NotSent) return ["not_sent", { detail: failure.detail, retry_after_ms: error.retryAfterMs }];
    console.warn("tool %s threw an error, so the outcome of %s is unknown:", tool.name, op.id, error);
    return ["unknown", { detail: failure.detail }];
  }
}

/** Returns the reply to one of TOOL_VERBS. */
export function answer(tool: Tool, _verb: string, call: Invocation): Promise<[string, unknown]> {
  return runTool(tool, call);
}
