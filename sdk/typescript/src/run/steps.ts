// Executes the steps of one run, with their timeouts and retries.
import type { AsyncResource } from "node:async_hooks";
import { MAX_BILLED, isReported, isRequested, maxAttempts, NO_LIMIT } from "./attempts.js";
import type { Action } from "./action.js";
import { describe, Fail, RetryAfter, unwrap, warn } from "../errors.js";
import { stringify } from "../values/json.js";
import { encodeLive } from "./live.js";
import { originOf } from "../worker/logs.js";
import { withBranches } from "./promise-all.js";
import type { AttemptEntry, Result } from "../worker/protocol.js";
import type { Run } from "./replay.js";
import { type Attempt, scope } from "./scope.js";
import { report } from "../worker/sentry.js";
import { clearTimeout, performance, setTimeout } from "./timers.js";
import type { Receiver } from "../values/type-changes.js";
import { type Duration, encode, isObject, MAX_RETRY_MS, MAX_TIMER_MS, milliseconds } from "../values/values.js";

/** How often a step is attempted. The delay doubles after each failure, with jitter. */
export interface Retry {
  /** Default: the limit of the run, usually none. */
  attempts?: number;
  /** Default "1s". */
  delay?: Duration;
  /** Default "1h". */
  maxDelay?: Duration;
}

export interface Step {
  action: Action;
  execute: (signal: AbortSignal) => unknown;
  retry: Retry;
  timeoutMs?: number;
  /** Has the AsyncLocalStorage values of the code that called ctx.step(). */
  caller: AsyncResource;
  startedAt?: number;
  /** When the attempt started, or last saved its progress. */
  renewedAt?: number;
  /** Settles when the function of the last attempt has ended. */
  attempt?: Promise<void>;
  /** The task has succeeded without waiting for that attempt. */
  leftBehind?: boolean;
}

const MAX_DELAY = "1h";
const LONG_MS = 3000;
/** Task names. */
const warned = new Set<string>();

function backoffMs(retry: Retry, failures: number, error?: unknown): number {
  if (error instanceof RetryAfter) return error.delayMs;
  const longest = Math.min(
    milliseconds(retry.delay ?? "1s") * 2 ** Math.min(failures, 30),
    milliseconds(retry.maxDelay ?? MAX_DELAY),
    MAX_RETRY_MS,
  );
  return Math.round((longest * (1 + Math.random())) / 2);
}

/** Returns whether a step failed because it had no timeout of its own and reached the task's. */
export function isTaskTimeout(failure: unknown): boolean {
  return isObject(failure) && failure.reason === "timeout" && failure.type === "TimeoutError";
}

function stored(result: unknown, receiver: Receiver): Result {
  try {
    const value = encode("the result", result, true, undefined, receiver);
    return result === undefined ? {} : { value };
  } catch (error) {
    throw new Fail((error as Error).message, { reason: "invalid_result" });
  }
}

export class Steps {
  readonly queued = new Map<string, Step>();
  readonly running = new Map<Step, { controller: AbortController; timer?: ReturnType<typeof setTimeout> }>();
  /** Receives the time, by performance.now(), at which the attempt will time out. */
  beforeAttempt?: (deadline: number) => void;

  constructor(private readonly run: Run) {}

  /** When the last running attempt times out, or 0. */
  lastDeadline(): number {
    const { progressedAt, timeoutMs } = this.run;
    const deadline = ({ renewedAt = 0, timeoutMs: own }: Step) =>
      own === undefined ? Math.max(renewedAt, progressedAt) + timeoutMs : renewedAt + own;
    return [...this.running.keys()].reduce((last, step) => Math.max(last, deadline(step)), 0);
  }

  /** Describes the attempts that have been executing for a while, for operators. */
  longAttempts(): { name: string; attempt: number; ms: number }[] {
    const now = performance.now();
    return [...this.running.keys()]
      .filter((step) => now - step.startedAt! >= LONG_MS)
      .map((step) => ({ name: step.action.name, attempt: this.failures(step) + 1, ms: Math.round(now - step.startedAt!) }));
  }

  dueMs(step: Step): number {
    if (step.action.cancelled) return 0;
    return this.run.journal.attempts.get(step.action.name)?.until ?? 0;
  }

  endBackoff(): void {
    const { attempts } = this.run.journal;
    for (const [name, entry] of attempts) if (!entry.requested) attempts.set(name, { ...entry, until: 0 });
  }

  private failures(step: Step): number {
    return this.run.journal.attempts.get(step.action.name)?.failures ?? 0;
  }

  private limit(step: Step): number {
    return step.retry.attempts ?? maxAttempts(this.run);
  }

  /** What the journal keeps about this attempt for operators. */
  private measured(step: Step): Result {
    const [ms, failures] = [Math.round(performance.now() - step.startedAt!), this.failures(step)];
    return failures ? { ms, failures } : { ms };
  }

  private inside<T>(step: Step, work: () => T, writeChunk?: (value: unknown) => void, attempt?: Attempt): T {
    return scope.run({ origin: originOf(this.run.context, step.action.name), writeChunk, attempt }, work);
  }

  start(step: Step): void {
    if (!step.action.cancelled) return void (step.attempt = this.attempt(step));
    // Nothing lingers when a step may start.
    this.queued.delete(step.action.name);
    this.run.stepFinished(step.action, { error: stringify({ reason: "cancelled", detail: "the task cancelled it" }), ms: 0 });
    this.run.touch();
  }

  interrupt(action: Action): void {
    const step = [...this.running.keys()].find((running) => running.action === action);
    if (!step) return;
    this.abort(step, true);
    this.queued.set(action.name, step);
  }

  private renew(step: Step): true {
    step.renewedAt = performance.now();
    this.beforeAttempt?.(step.renewedAt + (step.timeoutMs ?? this.run.timeoutMs));
    return true;
  }

  private async attempt(step: Step): Promise<void> {
    step.startedAt = performance.now();
    this.renew(step);
    const controller = new AbortController();
    const { signal } = controller;
    const timer = this.expireAt(step, performance.now() + (step.timeoutMs ?? this.run.timeoutMs));
    this.queued.delete(step.action.name);
    this.running.set(step, { controller, timer });
    try {
      const call = async () => await step.execute(signal);
      const execute = this.run.undoable.includes(step.action) ? () => withBranches(call) : call;
      // The function may leave work behind that outlives its attempt.
      const write = (value: unknown) => {
        const text = encodeLive("the chunk", value, true);
        if (this.running.get(step)?.controller === controller) this.run.sendChunk(step.action.name, text);
      };
      const number = this.failures(step) + 1;
      const restartTimeout = () => this.running.get(step)?.controller === controller && this.renew(step);
      const attempt = { number, isLast: number >= this.limit(step), step: step.action.name, restartTimeout };
      const receiver = { what: `the result of step "${step.action.name}"`, preserve: this.run.task?.preserveTypes };
      const result = stored(await step.caller.runInAsyncScope(() => this.inside(step, execute, write, attempt)), receiver);
      if (step.leftBehind) this.inside(step, () => this.warnOutlived(step));
      if (signal.aborted) return;
      this.stop(step);
      this.run.stepFinished(step.action, { ...result, ...this.measured(step) });
    } catch (error) {
      if (signal.aborted) return;
      this.stop(step);
      this.failed(step, error);
    }
  }

  /** A success waits only for steps with an undo, which a later rollback must not overtake. */
  cancel(succeeded = false): void {
    for (const step of this.running.keys()) {
      if (succeeded && this.run.unused.has(step.action)) continue;
      step.leftBehind = succeeded && !this.run.undoable.includes(step.action);
      this.abort(step, !step.leftBehind);
    }
  }

  private warnOutlived(step: Step): void {
    const { handler, task_id } = this.run.context;
    if (warned.has(handler)) return;
    warned.add(handler);
    warn(
      `task ${task_id}: step "${step.action.name}" kept executing after the task had returned, so no concurrency key ` +
        "covered it; to limit a step, use its timeout option instead of a race",
    );
  }

  /** Aborts an attempt without counting a failure. The step starts again if something awaits it. */
  requeue(step: Step): void {
    this.abort(step, false);
    const { name } = step.action;
    const error = stringify({ reason: "aborted", detail: "the task no longer waits for the result" });
    this.run.journal.add({ type: "attempt", name, failures: this.failures(step), until: 0, ms: this.measured(step).ms, error });
    this.queued.set(name, step);
  }

  private abort(step: Step, linger: boolean, reason?: Error): void {
    this.stop(step).abort(reason);
    if (linger && step.attempt) this.run.lingering.add(step.attempt);
  }

  private stop(step: Step): AbortController {
    const { controller, timer } = this.running.get(step)!;
    clearTimeout(timer);
    this.running.delete(step);
    this.run.touch();
    return controller;
  }

  private expireAt(step: Step, time: number): ReturnType<typeof setTimeout> {
    return setTimeout(() => this.expire(step), Math.min(time - performance.now(), MAX_TIMER_MS));
  }

  private expire(step: Step): void {
    const { progressedAt, timeoutMs } = this.run;
    const time = step.renewedAt! + (step.timeoutMs ?? timeoutMs);
    const own = step.timeoutMs !== undefined;
    // The task's timeout restarts whenever the run records something.
    const deadline = own ? time : Math.max(time, progressedAt + timeoutMs);
    if (deadline > performance.now() + 1) return void (this.running.get(step)!.timer = this.expireAt(step, deadline));
    const limit = own ? `${step.timeoutMs} ms` : `the task's timeout of ${timeoutMs} ms`;
    const error = new DOMException(`no result within ${limit}`, "TimeoutError");
    this.abort(step, true, error);
    this.failed(step, error, own ? {} : { reason: "timeout" });
  }

  private failed(step: Step, thrown: unknown, more = {}): void {
    const { run } = this;
    const { name } = step.action;
    const failures = this.failures(step) + 1;
    const error = unwrap(thrown);
    const failure: Record<string, unknown> = { ...describe(error), ...more };
    const measured = this.measured(step);
    const inCaller = (work: () => void) => step.caller.runInAsyncScope(() => this.inside(step, work)); // for its Sentry scope
    inCaller(() => warn(`task ${run.context.task_id}: attempt ${failures} of step "${name}" failed:`, thrown));
    const limit = this.limit(step);
    const requested = isRequested(run, error, limit);
    const final = error instanceof Fail || (failures >= limit && !requested);
    if (final || (isReported(failures, limit) && !requested)) inCaller(() => report(error, { ...run.context, step: name }));
    if (final) return run.stepFinished(step.action, { error: stringify(failure), ...measured });
    const until = run.nowMs() + backoffMs(step.retry, failures - 1, error);
    const cutOff = (run.journal.attempts.get(name)?.cut_off ?? 0) + Number(step.action.billed);
    const waits = step.action.billed && cutOff >= MAX_BILLED;
    const why = waits ? `${cutOff} billed responses have failed, so the run waits for holdfast retry: ` : "";
    const summary = { reason: failure.reason, detail: [...(why + String(failure.detail))].slice(0, 1000).join("") }; // the log has the stack
    const entry: AttemptEntry = { type: "attempt", name, failures, until, ms: measured.ms, error: stringify(summary) };
    if (requested) Object.assign(entry, { failures: failures - 1, requested });
    // The default first delay of a model request is 2 s.
    const isDefault = milliseconds(step.retry.delay ?? "1s") <= 2000 && milliseconds(step.retry.maxDelay ?? MAX_DELAY) === milliseconds(MAX_DELAY);
    if (isDefault && limit === NO_LIMIT && !(error instanceof RetryAfter)) entry.probe = true;
    if (cutOff) entry.cut_off = cutOff;
    if (waits) Object.assign(entry, { until: run.nowMs() + MAX_RETRY_MS, probe: undefined });
    run.journal.attempts.set(name, entry);
    run.journal.add(entry);
    this.queued.set(name, step);
  }
}
