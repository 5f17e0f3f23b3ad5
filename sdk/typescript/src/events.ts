// Events on the results topic. Field names are those of the record; see docs/reference/messages.md.
import { parse } from "./values/json.js";
import { ResultGone } from "./api.js";
import { type CallOutcome, HoldfastError } from "./errors.js";
import { library } from "./kafka/connection.js";

interface Envelope {
  event_id: string;
  tenant_id: string;
  task_id: string;
  run_id?: string;
  time: string;
  /** Replaces the payload if that was too large for Kafka. Reading the payload then throws ResultGone. */
  omitted?: { bytes: number; digest: string; fetch: string };
}

interface OperationState {
  operation_id: string;
  step_id: string;
  tool_name: string;
  request_digest: string;
  status: string;
  attempts: number;
  remote_id?: string;
  result?: unknown;
  detail?: unknown;
}

/** Narrow it by `type`. An event from ctx.emit() has the type "emitted", and its own type in `name`. */
export type ResultEvent = Envelope &
  (
    | { type: "run.started" | "run.taken_over" }
    | { type: "submission.duplicate"; submission?: { request_id?: string; first_outcome: string; joined?: true } }
    | { type: "run.succeeded"; output: unknown }
    | { type: "run.continued"; continued_as: string }
    | { type: "run.failed" | "run.cancelled"; failure: unknown; calls?: CallOutcome[]; calls_truncated?: true }
    | { type: "submission.rejected"; failure: { reason: string; detail?: string; request_id?: string } }
    | {
        type: `operation.${"succeeded" | "failed" | "unknown" | "needs_decision" | "cancelled" | "contradiction" | "corrected"}`;
        operation: OperationState;
      }
    | { type: "operation.approval_requested" | "operation.approved"; operation: OperationState }
    | { type: "submission.rolled_back"; rollback: { total: number; undone: number; kept: number; unconfirmed?: number; calls: unknown[] } }
    | { type: "emitted"; name: string; data: unknown }
  );

const PAYLOADS: [type: RegExp, field: string][] = [
  [/^run\.succeeded$/, "output"],
  [/^(run\.(failed|cancelled)|submission\.rejected)$/, "failure"],
  [/^operation\./, "operation"],
  [/^submission\.rolled_back$/, "rollback"],
  [/^emitted$/, "data"],
];

/** The getter is not enumerable, so that the event can still be logged and copied. */
function guardOmitted(event: ResultEvent): ResultEvent {
  const { omitted } = event;
  const field = omitted && PAYLOADS.find(([type]) => type.test(event.type))?.[1];
  if (!field || field in event) return event;
  return Object.defineProperty(event, field, {
    get() {
      throw new ResultGone(`the ${field} of this event is too large for Kafka; read it with: ${omitted.fetch}`);
    },
  });
}

export function parseEvent(value: Buffer): ResultEvent {
  let record;
  try {
    record = value[0] === "{".charCodeAt(0) ? parse(String(value)) : library().unpack(value);
    if (typeof record.type !== "string") throw new TypeError("it has no type");
  } catch (cause) {
    throw new HoldfastError(`a record on the results topic is not an event: ${(cause as Error).message}`, { cause });
  }
  return guardOmitted(/^(run|operation|submission)\./.test(record.type) ? record : { ...record, type: "emitted", name: record.type });
}
