// Message bodies; see sdk/worker-protocol.md.
import type { Publication } from "../run/publish.js";
import type { WireRecord } from "../records.js";

/** `value` and `error` are JSON text. */
export interface Result {
  value?: string;
  error?: string;
  /** Of a step: the duration of its last attempt, and how many failed before it. */
  ms?: number;
  failures?: number;
  /** Of a request. */
  signal_id?: string;
  record?: WireRecord;
}
export interface StartEntry {
  type: "start";
  name: string;
  kind: string;
  value: unknown;
  digest: string | null;
  /** JSON text. */
  fields?: string;
  /** JSON text. */
  defaults?: string;
  version?: number;
  next?: string;
}
export interface DoneEntry extends Result {
  type: "done";
  name: string;
  kind: string;
  /** Microseconds. */
  at?: number;
}
export type MarkEntry = { type: "lost"; name: string; late?: boolean } | { type: "fired"; name: string };
export interface AttemptEntry {
  type: "attempt";
  name: string;
  failures: number;
  until: number;
  requested?: true;
  probe?: true;
  cut_off?: number;
  ms?: number;
  error?: string;
}
export type Entry = { format?: number } & (
  | StartEntry
  | DoneEntry
  | AttemptEntry
  | MarkEntry
  | { type: "listen"; name: string }
  | { type: "defaults"; digest: string; defaults: string }
  | { type: "memo"; name: string; key: string; value: string }
  | { type: "response"; name: string }
  | { type: "timer"; name: string; until: number }
  | { type: "reset"; names: string[]; count?: number }
);

export interface JournalRow {
  run_id: string;
  revision: number;
  entries: Entry[];
}
export interface LedgerRow {
  operation_id?: string;
  step_id: string;
  tool_name?: string;
  settled_at?: string | null;
  status: string;
  result: unknown;
  unsent: boolean;
  notice?: boolean;
}
export interface Signal {
  signal_id: string;
  name: string;
  payload: unknown;
  kafka_record?: WireRecord;
  at: string;
  /** The pod has later signals of this name. */
  more?: boolean;
  /** The payload is left out, because the previous list had this signal. */
  kept?: boolean;
}

export interface News {
  as_of: string;
  operations?: LedgerRow[] | null;
  signals?: Signal[] | null;
}

export interface StepContext {
  tenant_id: string;
  task_id: string;
  run_id: string;
  seed?: string;
  handler: string;
  epoch: number;
  since_epoch?: number;
  revision: number;
  failures: number;
  max_attempts?: number;
  woke_reason?: string;
  now: string;
  as_of?: string;
  masked?: boolean;
  can_fail_link?: boolean;
  wide_wait?: number;
  progress?: Record<string, unknown>;
  earlier?: { operations?: LedgerRow[] }[];
  input: unknown;
  record?: WireRecord;
  entity?: { state?: unknown };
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
  effect_version?: number;
  max_attempts?: number;
  concurrency_key?: string;
  concurrency_limit?: number;
  deadline_ms?: number;
  undo?: { tool: string; request: unknown };
}

export interface Batch {
  journal?: Entry[];
  intents?: Intent[];
  undos?: ({ tool: string; request: unknown } & ({ id: string; after?: string; nth?: number } | { call: string }))[];
  events?: { type: string; body: unknown }[];
  publish?: Publication[];
  consume?: string[];
  listen?: string[];
  withdraw?: string[];
  cancel?: string[];
  checkpoint?: { $state: unknown };
  progress?: Record<string, unknown>;
}

export interface Decision extends Batch {
  decision: "continue" | "plan" | "succeed" | "continue_as_new" | "fail" | "reload";
  keep?: boolean;
  wait?: "any" | "none";
  operations?: string[];
  signals?: string[];
  ms?: number;
  output?: unknown;
  input?: object;
  detach?: string[];
  failure?: unknown;
  retry?: boolean;
  retry_after_ms?: number;
}

export interface Divergence {
  reason: "replay_diverged";
  code?: string;
  step: string | null;
  detail: string;
  cause?: unknown;
}

export type Message =
  | [verb: "save" | "decide", body: Decision]
  | [verb: "timer", body: { at: number }]
  | [verb: "chunk", body: { step: string; data: string }];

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
