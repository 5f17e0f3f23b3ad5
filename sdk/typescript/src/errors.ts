// Errors that application code throws or catches.
import { inspect } from "node:util";
import { stringify } from "./json.js";
import { type Duration, isObject, milliseconds, plain } from "./values.js";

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

/** Throw in a task or step to use up one attempt and choose the delay before the next. */
export class RetryAfter extends HoldfastError {
  readonly delayMs: number;

  constructor(delay: Duration, detail = "retry requested") {
    super(detail);
    this.delayMs = milliseconds(delay);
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
    this.retryAfterMs = milliseconds(options.retryAfter ?? 0);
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

/** A step threw Fail or used all its attempts. */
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

/** Thrown to a client. */
export class TaskFailed extends HoldfastError {
  constructor(
    readonly taskId: string,
    readonly status: "failed" | "cancelled" | "rejected",
    readonly failure: unknown,
  ) {
    super(`task "${taskId}" ${status}: ${summary(failure)}`);
  }
}

function storable(text: string, length: number): string {
  return Buffer.from(text.slice(0, length).replaceAll("\0", "?")).toString();
}

/** Returns the failure object that is stored for a thrown value. */
export function describe(thrown: unknown): Record<string, unknown> {
  const error = thrown instanceof Error ? thrown : new Error(inspect(thrown));
  const detail = storable(error.message, 1000);
  if (error instanceof ActionFailed) {
    const failure = { reason: error.reason, detail, step: error.step, cause: error.failure };
    if (!isObject(error.failure)) return failure;
    const { traceback, ...cause } = error.failure;
    return { ...failure, cause, traceback };
  }
  if (error instanceof Fail) return { reason: error.reason, type: error.name, detail, data: error.data };
  if (error instanceof Rejected) return { reason: "rejected", detail, data: error.data };
  return {
    reason: "exception",
    type: error.name,
    detail: `${error.name}: ${detail}`,
    traceback: storable(error.stack ?? "", 4000),
  };
}
