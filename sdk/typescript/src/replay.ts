// Executes a task function against its journal and turns what it waits for into decisions.
// Results reach the function one per turn of the event loop, in recorded order, so promise chains replay identically.
import { AsyncLocalStorage } from "node:async_hooks";
import { createHash } from "node:crypto";
import {
  ActionFailed,
  CallFailed,
  ChildFailed,
  describe,
  Fail,
  RetryAfter,
  SignalTimeout,
  StepFailed,
} from "./errors.js";
import { checked, parse, parseChecked, stringify, unescape } from "./json.js";
import { Journal } from "./journal.js";
import type { AttemptEntry, Batch, Decision, Intent, LedgerRow, Result, Signal, StepContext } from "./protocol.js";
import { type Duration, encode, MAX_TIMER_MS, milliseconds, plain, sortedJson } from "./values.js";

/** How often a step is attempted. The delay doubles after each failure, with jitter. */
export interface Retry {
  /** Default 3. */
  attempts?: number;
  /** Default "1s". */
  delay?: Duration;
  /** Default "1m". */
  maxDelay?: Duration;
}

/** Work that has been started. Await it for the result, any number of times. */
export interface Handle<T> extends Promise<T> {
  /** Lets the run succeed while this call is in flight or its outcome is unknown. */
  detach(): this;
}

type Send = (verb: "save" | "decide", body: Decision) => void;
interface Step {
  action: Action;
  execute: (signal: AbortSignal) => unknown;
  retry: Retry;
}

const ERRORS = { step: StepFailed, call: CallFailed, child: ChildFailed, signal: SignalTimeout };
const MAX_WAITED_OPERATIONS = 1000;
const MAX_WAIT_MS = 365 * 86_400_000;
/** For conditions that a decision cannot wait for. */
const POLL_MS = 5000;
const STALE_CONTEXT_MS = 1000;
const insideStep = new AsyncLocalStorage<boolean>();

function backoffMs(retry: Retry, failures: number, error?: unknown): number {
  if (error instanceof RetryAfter) return error.delayMs;
  const longest = Math.min(
    milliseconds(retry.delay ?? "1s") * 2 ** Math.min(failures, 30),
    milliseconds(retry.maxDelay ?? "1m"),
  );
  return Math.round((longest * (1 + Math.random())) / 2);
}

/** Something that the task function started: a step, call, child, sleep, signal wait, event or recorded value. */
export class Action<T = unknown> implements Handle<T> {
  readonly [Symbol.toStringTag] = "Handle";
  intent?: Intent;
  signal?: string;
  until: number | null = null;
  /** Its start was found in the journal. */
  recorded = false;
  detached = false;
  done = false;
  value: unknown;
  error?: ActionFailed;
  /** How many actions existed when the function received the result. */
  position = 0;
  readonly waiters = new Set<() => void>();

  constructor(
    private readonly run: Run,
    readonly name: string,
    readonly kind: string,
  ) {}

  then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    return this.run.wait(this).promise.then(fulfilled, rejected);
  }

  catch<B = never>(rejected?: ((error: unknown) => B | PromiseLike<B>) | null): Promise<T | B> {
    return this.then(undefined, rejected);
  }

  finally(settled?: (() => void) | null): Promise<T> {
    return this.then().finally(settled);
  }

  detach(): this {
    this.detached = true;
    return this;
  }
}

/** One execution of a task function. It outlives a lease if the worker keeps it. */
export class Run {
  readonly journal: Journal;
  readonly actions = new Map<string, Action>();
  closed = false;
  protected contextMs = 0;
  private received = 0;
  private readonly names = new Map<string, number>();
  private readonly operations = new Map<string, LedgerRow>();
  /** Unfinished calls and children. */
  private readonly calls = new Set<Action>();
  private readonly unregistered = new Set<Action>();
  /** Unfinished sleeps and signal waits. */
  private readonly waits = new Set<Action>();
  private readonly queued = new Map<string, Step>();
  private readonly running = new Set<AbortController>();
  private readonly finished: [Action, Result][] = [];
  private awaiting = 0;
  private ending?: Decision;
  /** Set while the pod holds the lease. */
  private send?: Send;
  private saving = false;
  private draining = false;
  /** A step has started under this lease. */
  private worked = false;
  private scheduled = false;
  private timer?: ReturnType<typeof setTimeout>;

  constructor(
    public context: StepContext,
    body: (run: Run) => unknown,
  ) {
    this.journal = new Journal(context);
    queueMicrotask(() => insideStep.run(false, () => void this.execute(body)));
  }

  // Messages from the pod.

  resume(context: StepContext, send: Send): void {
    this.context = context;
    this.send = send;
    this.worked = false;
    this.contextMs = Date.parse(context.now);
    this.received = performance.now();
    for (const operation of context.operations) this.operations.set(operation.step_id, operation);
    for (const action of this.calls) this.track(action);
    this.touch();
  }

  saved(drain: boolean): void {
    this.saving = false;
    this.draining = drain;
    this.touch();
  }

  /** Pending awaits never settle, so no catch or finally block of the function runs. */
  close(): void {
    this.closed = true;
    this.send = undefined;
    clearTimeout(this.timer);
    this.cancelSteps();
  }

  // Requests from the task function.

  nowMs(): number {
    return this.contextMs + Math.floor(performance.now() - this.received);
  }

  create<T>(kind: string, base: string): Action<T> {
    if (insideStep.getStore())
      throw new Fail("ctx cannot be used inside a step; move this to the task function", { reason: "invalid_use" });
    let name = base;
    while (this.actions.has(name)) {
      // Numbering an effect would hide a repeated one.
      if (kind === "call" || kind === "child")
        throw new Fail(`the name "${name}" is used twice; add a key, as in "${name}:42"`, { reason: "invalid_use" });
      this.names.set(base, (this.names.get(base) ?? 1) + 1);
      name = `${base}#${this.names.get(base)}`;
    }
    const action = new Action<T>(this, name, kind);
    this.actions.set(name, action);
    this.touch();
    return action;
  }

  /** Records that the action started, and returns the `value` of its first execution. */
  start<T>(action: Action, value: T, digest: string | null = null, along?: Batch): T {
    const entry = this.journal.starts.get(action.name);
    if (!entry) {
      if (!this.ending) this.journal.add({ type: "start", name: action.name, kind: action.kind, value, digest }, along);
      return value;
    }
    this.journal.starts.delete(action.name);
    if (entry.kind !== action.kind || (entry.digest ?? digest) !== digest)
      this.diverge(entry, "now has a different target or request");
    action.recorded = true;
    return entry.value as T;
  }

  addStep<T>(name: string, execute: Step["execute"], retry: Retry): Action<T> {
    backoffMs(retry, 0); // rejects an invalid duration now, not at the first failure
    const action = this.create<T>("step", name);
    this.queued.set(action.name, { action, execute, retry });
    return action;
  }

  addCall<T>(kind: "call" | "child", name: string, request: object, options: object = {}): Action<T> {
    const action = this.create<T>(kind, name);
    this.start(action, null, createHash("sha256").update(sortedJson(request)).digest("hex").slice(0, 32));
    if (this.ending) return action;
    action.intent = { id: name, ...request, ...options };
    this.calls.add(action);
    this.track(action);
    return action;
  }

  addWait<T>(until: number | null, signal?: string): Action<T> {
    const action = signal ? this.create<T>("signal", `$signal:${signal}`) : this.create<T>("sleep", "$sleep");
    action.signal = signal;
    action.until = this.start(action, until);
    this.waits.add(action);
    return action;
  }

  wait<T>(action: Action<T>): { promise: Promise<T>; withdraw: () => void } {
    let waiter: () => void;
    const promise = new Promise<T>((resolve, reject) => {
      waiter = () => (action.error ? reject(action.error) : resolve(action.value as T));
      if (action.done) return waiter();
      action.waiters.add(waiter);
      this.awaiting++;
      this.touch();
    });
    return { promise, withdraw: () => void (action.waiters.delete(waiter) && this.awaiting--) };
  }

  causeOf(error: unknown): Action | undefined {
    if (error instanceof ActionFailed) return this.actions.get(error.step);
    return error instanceof Error ? this.causeOf(error.cause) : undefined;
  }

  // The end of the function.

  private async execute(body: (run: Run) => unknown): Promise<void> {
    try {
      const output = plain("the task's output", await body(this));
      const skipped =
        this.journal.starts.values().next().value ??
        this.journal.results.find((entry) => !this.actions.has(entry.name));
      if (skipped) this.diverge(skipped);
      this.ending ??= { decision: "succeed", output };
    } catch (error) {
      if (!this.closed && !this.ending) this.fail(error);
    }
    this.cancelSteps();
    this.touch();
  }

  private fail(error: unknown): void {
    this.ending = { decision: "fail", failure: describe(error) };
    if (!(error instanceof Fail || error instanceof ActionFailed)) {
      console.warn("task %s threw an error:", this.context.task_id, error);
      this.ending.retry_after_ms = backoffMs({}, this.context.failures, error);
    }
    if (this.journal.replaying) {
      this.journal.unsaved = [];
      return;
    }
    // A retry repeats the action that failed, unless the function responded with an effect such as a refund.
    const actions = [...this.actions.values()];
    const cause = this.causeOf(error);
    const cut = cause && !actions.slice(cause.position).some((a) => a.intent) ? cause.position : actions.length;
    this.journal.add({
      type: "reset",
      names: actions.filter((a, i) => i >= cut || (a.error && a.position >= cut)).map((a) => a.name),
    });
  }

  private diverge(entry: { kind: string; name: string }, problem = "was not reached"): void {
    const detail = `replay diverged: recorded ${entry.kind} "${entry.name}" ${problem}; the code changed or is not deterministic`;
    this.journal.unsaved = [];
    this.ending ??= {
      decision: "fail",
      failure: { reason: "replay_diverged", step: entry.name, detail },
      retry_after_ms: backoffMs({}, this.context.failures), // another pod may have the right code
    };
    this.touch();
  }

  // Steps.

  private dueMs(step: Step): number {
    return this.journal.attempts.get(step.action.name)?.until ?? 0;
  }

  private async attempt(step: Step): Promise<void> {
    const controller = new AbortController();
    this.queued.delete(step.action.name);
    this.running.add(controller);
    this.worked = true;
    try {
      const result = await insideStep.run(true, step.execute, controller.signal);
      try {
        const value = encode("the result", result, true);
        encode("the result", value); // the journal holds it as a string, which is longer
        this.finished.push([step.action, result === undefined ? {} : { value }]);
      } catch (error) {
        throw new Fail((error as Error).message, { reason: "invalid_result" });
      }
    } catch (error) {
      if (!controller.signal.aborted) this.attemptFailed(step, error);
    }
    this.running.delete(controller);
    this.touch();
  }

  private attemptFailed(step: Step, error: unknown): void {
    const { name } = step.action;
    const failures = (this.journal.attempts.get(name)?.failures ?? 0) + 1;
    console.warn('task %s: attempt %d of step "%s" failed:', this.context.task_id, failures, name, error);
    if (error instanceof Fail || failures >= (step.retry.attempts ?? 3)) {
      this.finished.push([step.action, { error: stringify(describe(error)) }]);
      return;
    }
    const entry: AttemptEntry = {
      type: "attempt",
      name,
      failures,
      until: this.nowMs() + backoffMs(step.retry, failures - 1, error),
    };
    this.journal.attempts.set(name, entry);
    this.journal.add(entry);
    this.queued.set(name, step);
  }

  private cancelSteps(): void {
    for (const controller of this.running) controller.abort();
    this.running.clear();
  }

  // Giving results to the function.

  /** Undefined until the call is settled. The value of a success stays in the ledger. */
  private callResult(action: Action): Result | undefined {
    const { status, result } = this.operations.get(action.name) ?? {};
    if (status === "failed_final" || status === "cancelled")
      return { error: stringify(result ?? { reason: status }) };
    return status === "succeeded" ? {} : undefined;
  }

  private track(action: Action): void {
    const result = this.callResult(action);
    this.unregistered.delete(action);
    if (result) this.finished.push([action, result]);
    else if (!this.operations.has(action.name) && !this.journal.failed.has(action.name)) this.unregistered.add(action);
  }

  private deliver(action: Action, result: Result): void {
    action.done = true;
    action.position = this.actions.size;
    for (const unfinished of [this.calls, this.unregistered, this.waits]) unfinished.delete(action);
    this.queued.delete(action.name);
    if (result.error)
      action.error = new ERRORS[action.kind as keyof typeof ERRORS](action.name, parse(result.error));
    else
      action.value = action.intent
        ? unescape(this.operations.get(action.name)?.result)
        : result.value && parseChecked(result.value);
    for (const waiter of action.waiters) waiter();
    this.awaiting -= action.waiters.size;
    action.waiters.clear();
    this.touch();
  }

  private replayOne(): void {
    const entry = this.journal.results[0];
    if (!entry) return this.diverge(this.journal.starts.values().next().value!);
    const action = this.actions.get(entry.name);
    if (action?.kind !== entry.kind) return this.diverge(entry);
    const result = action.intent && !entry.error ? this.callResult(action) : entry;
    if (result) {
      this.journal.results.shift();
      this.deliver(action, result);
    } else {
      // A retry: the database must first adopt or repeat the earlier run's call.
      this.register((call) => call.recorded);
      this.park([action], [], []);
    }
  }

  private complete(action: Action, result: Result, along?: Batch): true {
    this.journal.add({ type: "done", name: action.name, kind: action.kind, ...result }, along);
    this.deliver(action, result);
    return true;
  }

  private awaited(): Action[] {
    return [...this.waits].filter((action) => action.waiters.size);
  }

  private completeOne(): boolean {
    for (let next; (next = this.finished.shift());) if (!next[0].done) return this.complete(...next);
    const ready: { at: number; action: Action; signal?: Signal }[] = [];
    for (const action of this.awaited()) {
      const signal = this.context.signals.find((s) => s.name === action.signal);
      const until = action.until ?? Infinity;
      // Signals are known only up to the time of the context, so a later timeout could overlook one.
      const now = this.running.size && !action.signal ? this.nowMs() : this.contextMs;
      if (signal && Date.parse(signal.at) <= until) ready.push({ at: Date.parse(signal.at), action, signal });
      else if (until <= now) ready.push({ at: until, action });
    }
    const { action, signal } = ready.sort((a, b) => a.at - b.at)[0] ?? {};
    if (!action) return false;
    if (!signal)
      return this.complete(
        action,
        action.signal ? { error: JSON.stringify({ detail: "no signal arrived in time" }) } : {},
      );
    this.context.signals = this.context.signals.filter((other) => other !== signal);
    return this.complete(action, { value: checked(signal.payload, true) }, { consume: [signal.signal_id] });
  }

  // Decisions.

  private touch(): void {
    if (!this.scheduled) setImmediate(() => this.advance());
    this.scheduled = true;
  }

  private advance(): void {
    this.scheduled = false;
    if (!this.send || this.saving) return;
    if (this.ending) {
      this.end(this.ending);
    } else if (this.journal.replaying) {
      if (this.awaiting) this.replayOne();
    } else if (!(this.awaiting && this.completeOne())) {
      this.work();
    }
  }

  private register(wanted: (action: Action) => boolean = () => true): void {
    for (const action of [...this.unregistered].filter(wanted)) {
      this.unregistered.delete(action);
      this.journal.unsaved.push({ intents: [action.intent!] });
    }
  }

  private work(): void {
    this.register();
    const now = this.nowMs();
    const awaited = this.awaited();
    const queued = [...this.queued.values()];
    const due = queued.filter((step) => this.dueMs(step) <= now);
    const retries = queued.map((step) => this.dueMs(step)).filter((time) => time > now);
    const idle = this.awaiting > 0 && !this.running.size;
    const stale = this.calls.size + awaited.length > 0 && this.worked && now - this.contextMs > STALE_CONTEXT_MS;
    if (idle && !due.length) {
      this.park(
        [...this.calls],
        awaited.flatMap((a) => a.signal ?? []),
        [...retries, ...awaited.flatMap((a) => a.until ?? [])],
      );
    } else if (idle && (this.draining || stale)) {
      this.commit({ decision: "continue", keep: true }); // only a new context shows new results and signals
    } else if (this.journal.unsaved.length) {
      this.commit(); // earlier results are durable before another step starts
    } else {
      if (!this.draining) for (const step of due) void this.attempt(step);
      const until = Math.min(...retries, ...awaited.filter((a) => !a.signal).flatMap((a) => a.until ?? []));
      clearTimeout(this.timer);
      if (until - now < MAX_TIMER_MS) this.timer = setTimeout(() => this.onTimer(until), Math.max(0, until - now) + 1);
    }
  }

  protected onTimer(_until: number): void {
    this.touch();
  }

  private operationIds(actions: Action[]): string[] {
    return actions.map((action) => `${this.context.tenant_id}/${this.context.run_id}/${action.name}/1`);
  }

  private park(calls: Action[], signals: string[], times: number[]): void {
    const implicit = new Set(this.journal.unsaved.flatMap((item) => item.intents ?? []).map((intent) => intent.id));
    if (calls.length > MAX_WAITED_OPERATIONS) times.push(this.nowMs() + POLL_MS);
    this.commit({
      decision: "plan",
      wait: "any",
      keep: true,
      operations: this.operationIds(
        calls.slice(0, MAX_WAITED_OPERATIONS).filter((action) => !implicit.has(action.name)),
      ),
      signals: signals.length ? [...new Set(signals)] : undefined,
      ms: times.length ? Math.min(Math.max(0, Math.min(...times) - this.nowMs()), MAX_WAIT_MS) : undefined,
    });
  }

  private end(ending: Decision): void {
    if (ending.decision === "fail") {
      // A failed attempt takes neither consumed signals nor intents, so those are committed first.
      return this.commit(this.journal.unsaved.some((item) => item.consume ?? item.intents) ? undefined : ending);
    }
    this.register();
    const unsettled = [...this.calls].filter(
      (action) => !this.callResult(action) && !this.journal.failed.has(action.name),
    );
    const blocking = unsettled.filter((action) => {
      const operation = this.operations.get(action.name);
      return !action.detached || !operation || operation.status === "prepared" || operation.unsent;
    });
    if (blocking.length)
      this.park(blocking, [], blocking.some((action) => action.detached) ? [this.nowMs() + POLL_MS] : []);
    else this.commit({ ...ending, detach: this.operationIds(unsettled) });
  }

  /** Sends the decision, or only a save if there is none or the unsaved work needs several commits. */
  private commit(decision?: Decision): void {
    const send = this.send!;
    const batch = this.journal.take();
    if (!decision || this.journal.unsaved.length) {
      this.saving = true;
      return send(
        "save",
        batch.intents ? { decision: "plan", wait: "none", ...batch } : { decision: "continue", ...batch },
      );
    }
    this.send = undefined;
    clearTimeout(this.timer);
    if (!decision.keep) {
      delete batch.consume; // the default consumes leftover signals, which must not reach the task's next run
      this.close();
    }
    send("decide", { ...decision, ...batch });
  }
}
