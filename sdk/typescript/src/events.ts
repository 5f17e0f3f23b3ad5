// Events on the results topic. Field names are those of the record; see docs/MESSAGES.md.
import { parse } from "./json.js";
import { HoldfastError } from "./errors.js";

interface Envelope {
  event_id: string;
  tenant_id: string;
  task_id: string;
  run_id?: string;
  time: string;
  /** Replaces the payload if that was too large for Kafka. */
  omitted?: { bytes: number; digest: string; fetch: string };
}

interface OperationState {
  operation_id: string;
  step_id: string;
  tool_name: string;
  status: string;
  attempts: number;
  remote_id?: string;
  result?: unknown;
}

/** Narrow it by `type`. An event from ctx.emit() has the type "emitted", and its own type in `name`. */
export type ResultEvent = Envelope &
  (
    | { type: "run.started" | "run.taken_over" | "submission.duplicate" }
    | { type: "run.succeeded"; output: unknown }
    | { type: "run.failed" | "run.cancelled"; failure: unknown }
    | { type: "submission.rejected"; failure: { reason: string; detail?: string; request_id?: string } }
    | {
        type: `operation.${"succeeded" | "failed" | "unknown" | "cancelled" | "contradiction"}`;
        operation: OperationState;
      }
    | { type: "emitted"; name: string; data: unknown }
  );

export function parseEvent(value: string): ResultEvent {
  if (!value.startsWith("{"))
    throw new HoldfastError("a results record is not JSON; the client needs results.encoding = json");
  const record = parse(value);
  return /^(run|operation|submission)\./.test(record.type) ? record : { ...record, type: "emitted", name: record.type };
}
