// Errors that application code throws or catches.
import { inspect, types } from "node:util";
import { stringify } from "./values/json.js";
import { type Duration, isObject, plain, retryDelayMs, toolDelayMs } from "./values/values.js";

export class HoldfastError extends Error {
  override name = this.constructor.name;
}

/** Throw in a task or step to fail it without further attempts. */
export class Fail extends HoldfastError {
  readonly reason: string;
  readonly data: unknown;

  constructor(detail: string, options: { reason?: string; data?: unknown; cause?: unknown } = {}) {
    super(detail, options);
    this.reason = options.reason ?? "failed";
    this.data = plain("the failure data", options.data) ?? undefined;
  }
}

/**
 * Throw in a task or step to choose the delay before the next attempt, of up to 366 days.
 * It counts towards an attempt limit, except during a shutdown.
 */
export class RetryAfter extends HoldfastError {
  readonly delayMs: number;

  constructor(delay: Duration, detail = "retry requested") {
    super(detail);
    this.delayMs = retryDelayMs(delay);
  }
}

/** Throw in a tool if the remote system definitely refused the request. */
export class Rejected extends HoldfastError {
  readonly data: unknown;
  /** The refusal also covers earlier attempts with this key. The tool must declare `replaysErrors`. */
  readonly replayed: boolean;

  constructor(detail: string, options: { data?: unknown; replayed?: boolean } = {}) {
    super(detail);
    this.data = plain("the rejection data", options.data, true) ?? undefined;
    this.replayed = options.replayed ?? false;
  }
}

/** Throw in a tool if this attempt definitely had no effect. The call is retried. */
export class NotSent extends HoldfastError {
  readonly retryAfterMs: number;

  constructor(detail = "not sent", options: { retryAfter?: Duration } = {}) {
    super(detail);
    this.retryAfterMs = toolDelayMs(options.retryAfter ?? 0);
  }
}

function summary(failure: unknown): unknown {
  return (isObject(failure) && (failure.detail || failure.reason)) || stringify(failure);
}

/** A recorded failure, thrown again on every replay. If the task does not catch it, the run fails. */
export abstract class ActionFailed extends HoldfastError {
  abstract readonly reason: string;

  constructor(
    readonly step: string,
    readonly failure: unknown,
  ) {
    super(`"${step}": ${summary(failure)}`);
  }
}

/** A step threw Fail or used all its attempts. `failure` has the error's type, code, cause and traceback. */
export class StepFailed extends ActionFailed {
  readonly reason = "step_failed";
}

/** A tool call had no effect, or was safe_to_repeat and used all its attempts. Never thrown for an unknown outcome. */
export class CallFailed extends ActionFailed {
  readonly reason = "call_failed";
}

/** A child task failed or was cancelled. */
export class ChildFailed extends ActionFailed {
  readonly reason = "child_failed";
}

/** No signal arrived in time. */
export class SignalTimeout extends ActionFailed {
  readonly reason = "signal_timeout";
}

/** A call of a task that has failed or was cancelled. */
export interface CallOutcome {
  operation_id: string;
  step_id: string;
  tool_name: string;
  child_task_id?: string;
  outcome: "succeeded" | "in_doubt" | "refused" | "not_sent" | "undone";
}

/** Thrown to a client. */
export class TaskFailed extends HoldfastError {
  constructor(
    readonly taskId: string,
    readonly status: "failed" | "cancelled" | "rejected",
    readonly failure: unknown,
    /** Undefined if they are not known, as in a test runner. */
    readonly calls?: CallOutcome[],
    /** Whether the task has more calls than those. */
    readonly callsTruncated = false,
  ) {
    super(`task "${taskId}" ${status}: ${summary(failure)}`);
  }
}

function storable(text: string, length: number): string {
  return Buffer.from(text.slice(0, length).replaceAll("\0", "?")).toString();
}

/** A getter or proxy of the thrown value must not hide the failure. */
function member(value: unknown, name: string): unknown {
  try {
    return (value as Record<string, unknown> | undefined)?.[name];
  } catch {
    return undefined;
  }
}

function shown(value: unknown): string {
  try {
    return typeof value === "string" ? value : inspect(value);
  } catch {
    return "(cannot be shown)";
  }
}

/** Writes to standard error, which the pod logs. */
export function warn(text: string, ...errors: unknown[]): void {
  console.warn("%s", [text, ...errors.map(shown)].join(" "));
}

/** Returns the error that `error` wraps. */
export function causeOf(error: unknown): unknown {
  const members = member(error, "errors");
  return member(error, "cause") ?? (error instanceof AggregateError && Array.isArray(members) ? members[0] : undefined);
}

/** Returns the final failure in an AggregateError, such as Promise.any() throws, or else the error itself. */
export function unwrap(error: unknown): unknown {
  const members = error instanceof AggregateError ? member(error, "errors") : undefined;
  if (!Array.isArray(members)) return error;
  return members.find((inner) => inner instanceof Fail || inner instanceof ActionFailed) ?? error;
}

/** A subclass that does not set `name` would be reported as its base class. */
function className(error: unknown): string {
  const name = member(error, "name");
  const own = member(member(error, "constructor"), "name");
  const builtIn = (text: unknown) => typeof text !== "string" || !text || text in globalThis;
  const chosen = [name, own].find((text) => !builtIn(text)) ?? name;
  return typeof chosen === "string" && chosen ? storable(chosen, 200) : "Error";
}

function codeOf(error: unknown): string | number | undefined {
  for (const name of ["code", "status", "statusCode"]) {
    const code = member(error, name);
    if (typeof code === "string") return storable(code, 100);
    if (Number.isSafeInteger(code)) return code as number;
  }
  return undefined;
}

function traceback(error: unknown, heading: string): string | undefined {
  const stack = member(error, "stack");
  const frames = typeof stack === "string" ? stack.split("\n").filter((line) => /^\s+at /.test(line)) : [];
  return frames.length ? storable([heading.slice(0, 500), ...frames].join("\n"), 4000) : undefined;
}

/** Returns the failure object that is stored for a thrown value. Never throws. */
export function describe(thrown: unknown, causes = 4): Record<string, unknown> {
  const error = unwrap(thrown);
  const message = member(error, "message");
  const isError = error instanceof Error || types.isNativeError(error);
  const detail = storable(shown(isError || typeof message === "string" ? (message ?? "") : error), 1000);
  if (error instanceof ActionFailed) {
    const failure = { reason: error.reason, detail, step: error.step, cause: error.failure };
    if (!isObject(error.failure)) return failure;
    const { traceback: frames, ...cause } = error.failure;
    return { ...failure, cause, traceback: frames };
  }
  const type = className(error);
  const wrapped = causeOf(error);
  const common = { code: codeOf(error), cause: wrapped != null && causes ? describe(wrapped, causes - 1) : undefined };
  if (error instanceof Rejected)
    return { reason: "rejected", type: type === "Rejected" ? undefined : type, detail, data: error.data, ...common };
  const described = { type, ...common, traceback: traceback(error, `${type}: ${detail}`) };
  if (error instanceof Fail) return { reason: storable(error.reason, 200), detail, data: error.data, ...described };
  return { reason: "exception", detail: `${type}: ${detail}`, ...described };
}
