// Message bodies; see docs/WORKER-PROTOCOL.md.

/** `value` and `error` are JSON text. */
export interface Result {
  value?: string;
  error?: string;
}
export interface StartEntry {
  type: "start";
  name: string;
  kind: string;
  value: unknown;
  digest: string | null;
}
export interface DoneEntry extends Result {
  type: "done";
  name: string;
  kind: string;
}
export interface AttemptEntry {
  type: "attempt";
  name: string;
  failures: number;
  until: number;
}
export type Entry = StartEntry | DoneEntry | AttemptEntry | { type: "reset"; names: string[] };

export interface JournalRow {
  run_id: string;
  revision: number;
  entries: Entry[];
}
export interface LedgerRow {
  step_id: string;
  status: string;
  result: unknown;
  unsent: boolean;
}
export interface Signal {
  signal_id: string;
  name: string;
  payload: unknown;
  at: string;
}

export interface StepContext {
  tenant_id: string;
  task_id: string;
  run_id: string;
  handler: string;
  epoch: number;
  since_epoch?: number;
  revision: number;
  failures: number;
  now: string;
  input: unknown;
  journal?: JournalRow[];
  operations: LedgerRow[];
  signals: Signal[];
  traceparent?: string;
}

export interface Intent {
  id: string;
  tool?: string;
  request?: unknown;
  handler?: string;
  input?: unknown;
  detached?: boolean;
  max_attempts?: number;
}

export interface Batch {
  journal?: Entry[];
  intents?: Intent[];
  events?: { type: string; body: unknown }[];
  consume?: string[];
}

export interface Decision extends Batch {
  decision: "continue" | "plan" | "succeed" | "fail" | "reload";
  keep?: boolean;
  wait?: "any" | "none";
  operations?: string[];
  signals?: string[];
  ms?: number;
  output?: unknown;
  detach?: string[];
  failure?: unknown;
  retry_after_ms?: number;
}

export interface Invocation {
  tool: string;
  request: unknown;
  operation_id: string;
  key: string;
  attempt: number;
  tenant_id: string;
  task_id: string;
  run_id: string;
  traceparent?: string | null;
  start_before_ms: number;
}
