// Executes a task function against its journal and turns what it waits for into decisions.
// Results reach the function one per turn of the event loop, in recorded order, so promise chains replay identically.
import { AsyncResource } from "node:async_hooks";
import { isReported, isRequested, maxAttempts } from "./attempts.js";
import { Action, compare, type Handle, type Order, type Waiter } from "./action.js";
import type { Task } from "../app.js";
import { callersOf, missingAwait, type Site, warnOnce } from "./awaits.js";
import { isLost, silence } from "./branches.js";
import {
  ActionFailed,
  CallFailed,
  causeOf,
  ChildFailed,
  describe,
  Fail,
  RetryAfter,
  SignalTimeout,
  StepFailed,
  unwrap,
  warn,
} from "../errors.js";
import { EventWaits } from "./event-waits.js";
import { Foreign } from "./foreign.js";
import { Journal, type Loaded, MAX_BATCH_BYTES, PATCH, sizeOf } from "./journal.js";
import { checked, parse, parseChecked, stringify, unescape } from "../values/json.js";
import { Lingering } from "../worker/lingering.js";
import { plainOutput } from "./output.js";
import { PLAIN_JOB, Progress } from "./progress.js";
import type {
  Batch,
  Decision,
  Divergence,
  DoneEntry,
  Intent,
  LedgerRow,
  Message,
  News,
  Result,
  Signal,
  StartEntry,
  StepContext,
} from "../worker/protocol.js";
import type { Request } from "../tools/requests.js";
import { originOf } from "../worker/logs.js";
import { insideStep, scope } from "./scope.js";
import { isolated, report } from "../worker/sentry.js";
import { isTaskTimeout, type Retry, type Step, Steps } from "./steps.js";
import { type Defeat, Strands, tick } from "./strands.js";
import { clearTimeout, performance, queueMicrotask, setImmediate, setTimeout } from "./timers.js";
import { firstProblem, UNUSED_WORK } from "./unused.js";
import { revive } from "../values/type-changes.js";
import { attachUndo, registerUndo, type Undo } from "../tools/undo.js";

type Send = (...message: Message) => void;
interface Due {
  order: Order;
  action: Action;
  signal?: Signal;
}

const ERRORS = { step: StepFailed, call: CallFailed, child: ChildFailed, signal: SignalTimeout };
const MAX_WAITED_OPERATIONS = 1000;
const MAX_WAITED_SIGNALS = 100;
const MAX_WAIT_MS = 365 * 86_400_000;
/** For conditions that a decision cannot wait for. */
const POLL_MS = 5000;
const REFUSAL = "$agent";
const MAX_PAUSE_MS = 3_600_000;
const KEEPALIVE_MS = 30_000;
/** A run keeps its lease for a foreign timer up to this long. */
const SHORT_TIMER_MS = 1000;
const MAX_SKIPPED_TIMERS = 1000;
/** The name of the `lost` entry that cancels every suspended loser. */
const ALL_RACES = "$race:0";
/** Ends a loop that catches each cancellation and tries again. */
const MAX_REPEATED_CANCELS = 1000;
/** Turns of the event loop in which a step that has finished unnoticed can still beat a timer. */
const GRACE_TURNS = 20;

function microseconds(time: string): number {
  return Date.parse(time) * 1000 + Number((/\.\d{3}(\d{1,3})/.exec(time)?.[1] ?? "").padEnd(3, "0"));
}

const earliest = (times: number[]) => times.reduce((a, b) => Math.min(a, b), Infinity);

/** Returns the decision for a run that this code cannot replay. Another pod may have the right code. */
function divergenceDecision(failure: Divergence): Decision {
  return { decision: "fail", failure, retry: true, consume: [] };
}

/** One execution of a task function. It outlives a lease if the worker keeps it. */
export class Run {
  readonly journal: Journal;
  readonly actions = new Map<string, Action>();
  readonly strands = new Strands();
  readonly lingering = new Lingering(() => this.touch());
  races = 0;
  readonly cancelled: Action[] = [];
  readonly progress = new Progress();
  shuttingDown = false;
  /** Warnings that apply once the function starts durable work, because only then is it replayed. */
  readonly unrecorded: string[] = [];
  /** Until the next look at code that awaitOtherCode() has refused. */
  private pauseMs = 0;
  /** Steps that the run has yet to finish after the function has returned. */
  readonly unused = new Set<Action>();
  /** New handles that nothing has awaited yet. */
  private readonly unawaited = new Map<Action, [site: Site, method: string]>();
  /** Steps with an undo. */
  readonly undoable: Action[] = [];
  /** The name of the latest call, child or undo of a step. */
  lastEffect = "";
  stepsSinceEffect = 0;
  readonly rollbacks: Action[] = [];
  /** The task's timeout, which also applies to steps that have none. */
  timeoutMs = 300_000;
  task?: Task;
  /** When the journal last grew, on the clock of performance.now(). */
  progressedAt = 0;
  closed = false;
  divergence?: Divergence;
  /** The function has called continueAsNew. */
  continuing = false;
  /** Set once it has ended with that call. */
  nextInput?: object;
  /** The run has failed, although the task continues. */
  linkFailure?: object;
  inputRejected = false;
  /** How long foreign timers and I/O can delay a decision. */
  protected patienceMs = 10_000;
  /** How many actions an agent adapter awaits. Its streams then look like external promises, so the run parks at once. */
  agentWaits = 0;
  /** The longest time between two looks at a promise that code outside the run resolves. */
  protected maxPollMs = 3_600_000;
  /** Microseconds. */
  protected asOf = 0;
  readonly operations = new Map<string, LedgerRow>();
  private clockMs = 0;
  private received = 0;
  /** The engine's own callbacks belong to no step or branch. */
  /** After its last recorded result, the function has already run until it was next idle, unless it failed there. */
  private caughtUp: boolean;
  private readonly outside = scope.run({}, () => new AsyncResource("holdfast.Run"));
  private readonly foreign = new Foreign(() => this.touch());
  readonly steps = new Steps(this);
  private readonly events: EventWaits;
  private readonly names = new Map<string, number>();
  private signals: Signal[] = [];
  /** Names of which the pod has signals beyond the list. */
  private more: string[] = [];
  private readonly consumed = new Set<string>();
  /** Unfinished calls and children. */
  private readonly calls = new Set<Action>();
  /** So many listed operations stand for all. */
  private wideWait?: number;
  /** A result was withheld from a losing branch, which may be awaited again. */
  private withheld = false;
  private readonly unregistered = new Set<Action>();
  /** The last operation of each call of earlier runs, if it has failed or was cancelled. */
  private readonly earlierFailures = new Map<string, LedgerRow>();
  /** Unfinished sleeps and signal waits. */
  private readonly waits = new Set<Action>();
  /** The earliest is last. */
  private readonly finished: { order: Order; action: Action; result: Result }[] = [];
  private sorted = true;
  private sequence = 0;
  /** Includes finished actions whose waiters belong to a losing branch. */
  readonly awaited = new Set<Action>();
  /** Losers that release 0.2.0 did not stop. */
  private readonly uncut = new Map<string, () => void>();
  /** Unsaved patch entries that lack `next`. */
  private readonly unfollowed: StartEntry[] = [];
  /** The index of the first start that was not in the journal. */
  private firstNew = Infinity;
  private changed = false;
  /** The function has received a failure, and started no step since. */
  private unanswered = false;
  private readonly failedBefore: boolean;
  /** The function was awaiting durable work when it was last idle. */
  private overlapped = false;
  private skippedTimers = 0;
  private ending?: Decision;
  private execution?: Promise<void>;
  /** Reports that a stopped function awaits an action. */
  private suspended?: () => void;
  /** Set while the pod holds the lease. */
  private send?: Send;
  private saving = false;
  private draining = false;
  private scheduled = false;
  /** The call's timer in the pod. */
  private timerMs = Infinity;
  private keepalive?: ReturnType<typeof setTimeout>;
  private recheck?: ReturnType<typeof setTimeout>;
  private heldSince?: number;
  private graceTurns = 0;
  /** Losers were cancelled, and the function has made no progress since. */
  private released = false;
  private repeatedCancels = 0;
  /** When the pod last restarted the task's timeout. */
  private savedAt = 0;

  constructor(
    public context: StepContext,
    body: (run: Run) => unknown,
  ) {
    this.journal = new Journal(context);
    this.events = new EventWaits(this.journal, () =>
      this.ending ? [] : [...this.waits].filter((action) => action.signal?.includes("@") && this.isWanted(action)),
    );
    this.caughtUp = Boolean(context.failures) || !context.journal?.some((row) => row.run_id === context.run_id);
    this.failedBefore = context.journal?.some((row) => row.entries.some(({ type }) => type === "reset")) ?? false;
    for (const operation of (context.earlier ?? []).flatMap((run) => run.operations ?? [])) {
      if (["failed_final", "cancelled"].includes(operation.status)) this.earlierFailures.set(operation.step_id, operation);
      else this.earlierFailures.delete(operation.step_id);
    }
    queueMicrotask(() => void (this.execution = isolated(() => this.execute(body))));
  }

  // Messages from the pod.

  resume(context: StepContext, send: Send, ageMs = 0): void {
    this.context = { ...this.context, ...context };
    if (context.woke_reason === "retry") this.steps.endBackoff();
    this.send = send;
    this.timerMs = Infinity;
    this.draining = false;
    this.wideWait = context.wide_wait;
    this.lingering.forget(); // the pod has waited for it
    this.progress.load(context.progress);
    this.shuttingDown = false;
    this.clockMs = Date.parse(context.now);
    this.received = this.savedAt = performance.now() - ageMs;
    this.events.committed(0);
    this.deliver({ ...context, as_of: context.as_of ?? context.now });
    if (context.since_epoch !== context.epoch)
      for (const action of this.calls) if (!this.operations.has(action.name)) this.track(action);
  }

  deliver(news: News): void {
    this.asOf = Math.max(this.asOf, microseconds(news.as_of));
    if (Math.floor(this.asOf / 1000) > this.nowMs()) {
      this.clockMs = Math.floor(this.asOf / 1000);
      this.received = performance.now();
    }
    if (this.timerMs * 1000 <= this.asOf) this.timerMs = Infinity;
    if (news.signals !== undefined) {
      const kept = new Map(this.signals.map((s) => [s.signal_id, s]));
      this.signals = (news.signals ?? [])
        .filter((s) => !this.consumed.has(s.signal_id))
        .map((s) => (s.kept ? (kept.get(s.signal_id) as Signal) : s));
      this.more = (news.signals ?? []).filter((s) => s.more).map((s) => s.name);
    }
    for (const operation of news.operations ?? []) {
      if (this.callResult(operation.step_id)) continue;
      this.operations.set(operation.step_id, operation);
      const action = this.actions.get(operation.step_id);
      if (action && this.calls.has(action)) this.track(action);
    }
    this.touch();
  }

  saved(drain: boolean): void {
    this.saving = false;
    this.draining = drain;
    this.savedAt = performance.now();
    this.events.committed(this.nowMs() * 1000);
    this.progress.settle(true);
    this.touch();
  }

  /** Only awaits of steps and of losing branches are rejected. The others never settle. */
  close(): void {
    this.closed = true;
    this.send = undefined;
    clearTimeout(this.recheck);
    clearTimeout(this.keepalive);
    this.foreign.close();
    this.progress.settle(false);
    this.steps.cancel();
    this.release();
  }

  /** Closes the run at the pod's request, and calls `stopped` once none of its code is executing. */
  stop(stopped: () => void): void {
    // A function that awaits an action never continues. Any other runs until it ends or awaits one.
    if (this.execution && !this.ending && !this.isAwaiting())
      this.lingering.add(Promise.race([this.execution, new Promise<void>((resolve) => (this.suspended = resolve))]));
    this.close();
    this.lingering.whenOver(stopped);
  }

  // Requests from the task function.

  nowMs(): number {
    return this.clockMs + Math.floor(performance.now() - this.received);
  }

  callerLost(): boolean {
    return this.strands.lostAt > 0 && isLost(this.strands.current());
  }

  /** Calls `start` now or, in a losing branch, if the task awaits that branch again. `method` is that of ctx. */
  begin<T>(start: () => Handle<T>, method?: (...args: never[]) => unknown): Handle<T> {
    if (insideStep() || !this.callerLost()) {
      const isNew = !this.journal.replaying; // an open run that has passed a mistake continues
      const action = start();
      if (method && isNew && action instanceof Action) this.unawaited.set(action, [callersOf(method), method.name]);
      for (const problem of this.unrecorded.splice(0)) warnOnce(this.context.handler, problem);
      return action;
    }
    const gate = new Action<void>(this, "", "gate", -1);
    const started = gate.then(() => (gate.detached ? start().detach() : start()));
    gate.done = true;
    const handle: Handle<T> = Object.assign(started, { detach: () => (void gate.detach(), handle) });
    return handle;
  }

  private checkCaller(kind: string): void {
    if (insideStep())
      throw new Fail("ctx cannot be used inside a step; move this to the task function", { reason: "invalid_use" });
    if ((kind === "event" || kind === "value") && this.callerLost())
      throw new Fail("a branch that lost ctx.race() cannot use ctx any more", { reason: "invalid_use" });
    for (const call of scope.getStore()?.memos ?? []) call.noteAction();
  }

  get hasEnded(): boolean {
    return this.ending !== undefined;
  }

  wasCancelled(action: Action): boolean {
    return this.operations.get(action.name)?.status === "cancelled";
  }

  setState(value: unknown): void {
    this.checkCaller("value");
    if (!this.ending) this.journal.setState(value);
    this.touch();
  }

  progressKey(): string {
    const step = scope.getStore()?.attempt?.step;
    if (step === undefined && this.actions.size)
      throw new Fail("progress belongs to a step or a plain job; move this into a step", { reason: "invalid_use" });
    return step ?? PLAIN_JOB;
  }

  async saveProgress(key: string, text: string): Promise<void> {
    const attempt = scope.getStore()?.attempt;
    const ended = this.closed || (attempt ? !attempt.restartTimeout() : this.ending !== undefined);
    if (!ended && this.journal.replaying) return; // the function has passed this point before
    this.touch();
    if (ended || !(await this.progress.add(key, text))) throw new DOMException("this attempt has ended", "AbortError");
  }

  sendChunk(step: string, data: string): void {
    this.send?.("chunk", { step, data });
  }

  /** Returns the name that the next step or value called `base` will get. */
  nextName(base: string): string {
    return this.actions.has(base) ? `${base}#${(this.names.get(base) ?? 1) + 1}` : base;
  }

  create<T>(kind: string, base: string): Action<T> {
    this.checkCaller(kind);
    const isEffect = kind === "call" || kind === "child" || kind === "undo";
    if (isEffect && this.rollbacks.at(-1)?.done === false)
      throw new Fail(`"${base}" cannot start while another branch waits for a rollback`, { reason: "invalid_use" });
    let name = base;
    while (this.actions.has(name)) {
      // Numbering an effect would hide a repeated one.
      if (isEffect)
        throw new Fail(`the name "${name}" is used twice; add a key, as in "${name}:42"`, { reason: "invalid_use" });
      this.names.set(base, (this.names.get(base) ?? 1) + 1);
      name = `${base}#${this.names.get(base)}`;
    }
    if (!name.startsWith(PATCH)) for (const patch of this.unfollowed.splice(0)) patch.next = name;
    const action = new Action<T>(this, name, kind, this.actions.size);
    this.actions.set(name, action);
    this.changed = true;
    this.released = false;
    this.heldSince = undefined;
    this.touch();
    return action;
  }

  recordedStart(action: Action): Loaded<StartEntry> | undefined {
    const entry = this.journal.starts.get(action.name);
    this.journal.starts.delete(action.name);
    if (!entry) this.firstNew = Math.min(this.firstNew, action.index);
    else if (entry.kind !== action.kind) this.diverge(entry, `is now a ${action.kind}`);
    action.recorded = entry !== undefined;
    return entry;
  }

  addStart({ name, kind }: Action, members: Partial<StartEntry>, along?: Batch): StartEntry {
    const entry: StartEntry = { type: "start", name, kind, value: null, digest: null, ...members };
    if (!this.ending) this.journal.add(entry, along);
    return entry;
  }

  /** Records that the action started, and returns the `value` of its first execution. */
  start<T>(action: Action, value: T, along?: Batch): T {
    return (this.recordedStart(action) ?? this.addStart(action, { value }, along)).value as T;
  }

  patched(change: string): boolean {
    const name = PATCH + change;
    if (!this.actions.has(name)) {
      const action = this.create("value", name);
      const recorded = this.journal.patches.delete(name);
      action.value = recorded || !this.journal.replaying;
      if (action.value && !recorded) this.unfollowed.push(this.addStart(action, { value: true }));
    }
    return this.actions.get(name)?.value === true;
  }

  addStep<T>(name: string, execute: Step["execute"], retry: Retry, timeoutMs?: number, undo?: Undo): Action<T> {
    const action = this.create<T>("step", name);
    this.stepsSinceEffect++;
    if (undo) registerUndo(this, action, undo);
    if (this.unanswered && !this.journal.replaying && !this.ending)
      this.journal.add({ type: "response", name: action.name });
    this.unanswered = false;
    const caller = new AsyncResource("holdfast.Step");
    this.steps.queued.set(action.name, { action, execute, retry, timeoutMs, caller });
    return action;
  }

  addCall<T>(kind: "call" | "child", name: string, request: Request, options: Partial<Intent> = {}): Action<T> {
    const action = this.create<T>(kind, name);
    const version = options.effect_version ?? 1;
    const entry = this.recordedStart(action);
    let { value } = request;
    const start = entry ?? this.addStart(action, { ...request.record(), ...(version !== 1 && { version }) });
    if (entry && !this.context.masked) {
      // In a retry, an unfinished call may change its request. The database refuses that if it had an effect.
      const mayChange = entry.inherited && (!entry.finished || version > (entry.version ?? 1));
      const recorded = request.asRecorded(entry);
      if (!recorded && !mayChange) this.diverge(entry, request.difference(entry));
      value = recorded ?? value;
    }
    if (options.undo && !this.ending) options = { ...options, undo: attachUndo(this, action, request, start, options.undo) };
    else if (entry && this.operations.get(`${name}.undo`)?.tool_name === "holdfast.undo")
      this.diverge(entry, "now has no undo"); // an adoption registers an undo before its entry
    if (this.ending) return action;
    this.lastEffect = name;
    this.stepsSinceEffect = 0;
    action.intent = { id: name, ...value, ...options };
    this.calls.add(action);
    this.track(action);
    return action;
  }

  addWait<T>(until: number | null, signal?: string, asRequest?: Action["asRequest"]): Action<T> {
    const action = signal ? this.create<T>("signal", `$signal:${signal}`) : this.create<T>("sleep", "$sleep");
    action.signal = signal;
    action.asRequest = asRequest;
    action.until = this.start(action, until);
    this.waits.add(action);
    return action;
  }

  wait(action: Action, waiter: Waiter): void {
    this.unawaited.delete(action);
    action.used = true;
    if (action.done) {
      action.observed = true;
      return waiter.wake();
    }
    action.waiters.add(waiter);
    this.suspended?.();
    this.awaited.add(action);
    if ((this.released || this.closed) && this.repeatedCancels++ < MAX_REPEATED_CANCELS) this.cancel(action, waiter);
    this.touch();
  }

  withdraw(action: Action, waiter: Waiter, defeat: Defeat): void {
    action.waiters.delete(waiter);
    action.abandoned = !action.done;
    if (action.signal && !action.done) {
      action.defeat = defeat;
      this.strands.lostAt = tick();
    }
    if (!action.waiters.size) this.awaited.delete(action);
    this.changed = true;
  }

  async cancelWork(handles: Handle<unknown>[]): Promise<void> {
    this.checkCaller("value");
    const actions = handles as Action[];
    if (!actions.every((one) => one instanceof Action && this.actions.get(one.name) === one && ["step", "child"].includes(one.kind)))
      throw new Fail("cancel() takes the handles of this task's steps and children", { reason: "invalid_use" });
    for (const action of actions.filter(({ done }) => !done)) {
      action.cancelled = true;
      this.cancelled.push(action);
      this.steps.interrupt(action);
      this.journal.unsaved.push({});
    }
    for (const action of actions) {
      try {
        await action;
      } catch (error) {
        if (!(error instanceof ActionFailed)) throw error;
      }
    }
  }

  /** Stops the losing branches of a race. */
  lose(race: string, cut: () => void): void {
    if (!this.journal.lost.has(race) && !this.ending) {
      if (this.journal.replaying) return void this.uncut.set(race, cut);
      this.journal.add({ type: "lost", name: race });
    }
    cut();
    this.touch();
  }

  /** Returns whether `action` is a sleep or signal wait that would have ended earlier, had it been awaited. */
  finishesBefore(action: Action, finished: Action): boolean {
    const due = this.waits.has(action) ? this.due(action) : undefined;
    return due !== undefined && compare(due.order, finished.order, false) < 0;
  }

  causeOf(thrown: unknown): Action | undefined {
    let error = unwrap(thrown);
    // Causes can form a cycle.
    for (let depth = 0; error !== undefined && depth < 100; depth++, error = unwrap(causeOf(error)))
      if (error instanceof ActionFailed) return this.actions.get(error.step);
    return undefined;
  }

  private isAwaited(action: Action): boolean {
    const defeat = action.done ? undefined : action.defeat;
    for (const { strand } of action.waiters) if (!isLost(strand, defeat) && !(action.signal && strand.outrun)) return true;
    return false;
  }

  /** False for the work of a losing branch, unless something awaits it again. */
  private isWanted(action: Action): boolean {
    if (action.givenUp) return false;
    return action.waiters.size ? this.isAwaited(action) : !action.abandoned && !isLost(action.owner);
  }

  private isAwaiting(): boolean {
    for (const action of this.awaited) if (this.isAwaited(action)) return true;
    return false;
  }

  // The end of the function.

  private async execute(body: (run: Run) => unknown): Promise<void> {
    try {
      const origin = originOf(this.context, undefined, () => !this.closed && (this.journal.replaying || !this.caughtUp));
      const inside = { run: this, foreign: this.foreign, strands: this.strands, origin };
      const output = plainOutput(await scope.run(inside, body, this), this.task);
      const skipped = this.skipped();
      if (skipped) this.diverge(skipped);
      this.ending ??= this.nextInput
        ? { decision: "continue_as_new", input: this.nextInput, ...(this.linkFailure && { failure: this.linkFailure }) }
        : { decision: "succeed", output };
    } catch (error) {
      if (!this.closed && !this.ending) this.fail(error);
    }
    if (this.ending && !this.ending.failure) this.keepUnusedSteps();
    this.steps.cancel(this.ending?.decision === "succeed" || this.ending?.decision === "continue_as_new");
    this.touch();
  }

  private keepUnusedSteps(): void {
    for (const action of this.actions.values())
      if (action.kind === "step" && !(action.done || action.used || action.cancelled || action.detached) && this.isWanted(action))
        this.unused.add(action);
    if (!this.unused.size) return;
    for (const [name, { action }] of this.steps.queued) if (!this.unused.has(action)) this.steps.queued.delete(name);
    this.waits.clear();
  }

  /** Returns whether any is unfinished. Other results are not given, so that no branch continues. */
  private collectUnusedSteps(): boolean {
    if (!this.unused.size) return false;
    for (const entry of this.journal.results.splice(0)) {
      const action = this.actions.get(entry.name);
      if (entry.type === "done" && action && this.unused.has(action)) this.give(action, entry);
    }
    for (const { action, order, result } of this.finished.splice(0))
      if (this.unused.has(action)) this.complete(action, order, result);
    return this.unused.size > 0;
  }

  /** Ends the run as if the function had thrown, for an adapter whose framework would swallow the error. */
  abort(error: unknown): void {
    if (this.unused.size) return; // the function has returned
    if (!this.closed && !this.ending) this.fail(error);
    this.steps.cancel();
    this.touch();
  }

  /** Returns a recorded action that the function has not reached. */
  private skipped(): StartEntry | DoneEntry | undefined {
    const start = this.journal.starts.values().next().value;
    const result = this.journal.results.find((entry) => entry.type === "done" && !this.actions.has(entry.name));
    if (result?.type === "done" && result.index < (start?.index ?? Infinity)) return result;
    return start ?? this.missingPatch();
  }

  /** Returns a patch that this code predates. Code that only dropped the guard starts the same action next. */
  private missingPatch(): StartEntry | undefined {
    for (const entry of this.journal.patches.values()) {
      const following = this.actions.get(entry.next ?? "");
      if (!following || (this.firstNew < following.index && !entry.inherited)) return entry;
    }
    return undefined;
  }

  private fail(thrown: unknown): void {
    const failure = describe(thrown);
    const error = unwrap(thrown);
    const final = error instanceof Fail || error instanceof ActionFailed;
    if (!final) warn(`task ${this.context.task_id} threw an error:`, thrown);
    const skipped = this.skipped();
    if (skipped) return this.diverge(skipped, `was not reached, because the task threw ${failure.detail}`, failure);
    if (error instanceof StepFailed && isTaskTimeout(error.failure)) failure.reason = "timeout";
    const limit = maxAttempts(this);
    const last = isReported((this.context.failures ?? 0) + 1, limit) && !isRequested(this, error, limit);
    if ((final || last) && !(error instanceof StepFailed)) report(thrown, this.context); // a step reports its own error
    this.ending = { decision: "fail", failure };
    if (error instanceof RetryAfter) this.ending.retry_after_ms = error.delayMs;
    else if (!final) this.ending.retry = true;
    if (this.journal.replaying) {
      this.journal.discard();
      return;
    }
    // A retry repeats the action that failed, unless the function responded with work such as a refund.
    const actions = [...this.actions.values()];
    const cause = this.causeOf(error);
    const isWork = (a: Action) => a.intent !== undefined || a.kind === "step";
    const cut = cause && !actions.slice(cause.position).some(isWork) ? cause.position : actions.length;
    // The failure of a race's loser stands if a later action has succeeded.
    const wentOn = actions.findLastIndex((a, i) => i < cut && a.done && !a.error);
    const stands = (a: Action, i: number) => i < wentOn && a !== cause && this.isUnwantedCall(a, true);
    this.journal.add({
      type: "reset",
      names: actions.filter((a, i) => i >= cut || (a.error && a.position >= cut && !stands(a, i))).map((a) => a.name),
      count: this.journal.resets + 1,
    });
  }

  diverge({ kind, name }: { kind: string; name: string }, problem = "was not reached", cause?: unknown): void {
    if (this.ending) return;
    const what = name.startsWith(PATCH) ? `patch "${name.slice(PATCH.length)}"` : `${kind} "${name}"`;
    let detail = `replay diverged: recorded ${what} ${problem}; the code changed or is not deterministic`;
    if (this.failedBefore)
      detail += ", or an earlier attempt started this in response to an error, such as in `catch` or `finally`";
    this.journal.discard();
    this.divergence = { reason: "replay_diverged", step: name, detail, ...(cause !== undefined && { cause }) };
    this.ending = divergenceDecision(this.divergence);
    this.touch();
  }

  /** Refuses this code. It is recorded like a step's failed attempt, so the run is reported but never fails. */
  awaitOtherCode(detail: string): void {
    if (this.ending) return;
    const failures = (this.journal.attempts.get(REFUSAL)?.failures ?? 0) + 1;
    this.pauseMs = Math.min(1000 * 2 ** failures, MAX_PAUSE_MS);
    const error = stringify({ reason: "exception", detail: [...detail].slice(0, 1000).join("") }); // which the pod reports as failing
    this.journal.add({ type: "attempt", name: REFUSAL, failures, until: this.nowMs() + this.pauseMs, ms: 0, probe: true, error });
    this.divergence = { reason: "replay_diverged", step: REFUSAL, detail }; // for holdfast replay
    this.ending = divergenceDecision(this.divergence);
    this.touch();
  }

  /** Like a divergence, this makes the run wait for other code. */
  private refuseUnused(): boolean {
    const problem = this.journal.checksUnusedWork && !this.linkFailure && firstProblem(this);
    if (!problem) return false;
    this.journal.discard();
    this.divergence = { reason: "replay_diverged", code: UNUSED_WORK, ...problem };
    this.ending = divergenceDecision(this.divergence);
    return true;
  }

  /** Describes the failure of a step, call or child, even if the function has not been given it. */
  failureOf(action: Action): string | undefined {
    if (action.kind === "signal") return undefined;
    return (action.intent && this.callResult(action.name)?.error) || action.error?.message;
  }

  private checkAwaits(): void {
    for (const [action, [site, method]] of this.unawaited) {
      const misuse = action.detached ? undefined : missingAwait(site, method);
      if (!misuse) continue;
      const { problem, certain } = misuse;
      warnOnce(this.context.handler, problem);
      if (!certain || this.ending?.decision === "fail") continue;
      this.journal.discard(); // it has what the function started after the mistake
      this.ending = { decision: "fail", failure: describe(new Fail(problem, { reason: "invalid_use" })) };
      this.unused.clear();
      this.steps.cancel();
    }
    this.unawaited.clear();
  }

  private reportUnawaited(): void {
    for (const action of this.actions.values()) {
      if (action.observed || action.detached) continue;
      if (this.operations.get(action.name)?.status === "cancelled" && this.isUnwantedCall(action)) continue;
      const failure = action.intent ? this.callResult(action.name)?.error : action.error?.message;
      const unfinished = action.kind === "step" && !action.done && this.isWanted(action);
      if (!failure && !unfinished) continue;
      const problem = failure ? `failed: ${failure.slice(0, 200)}` : "had not finished when the task returned";
      warn(`task ${this.context.task_id}: ${action.kind} "${action.name}" was not awaited and ${problem}`);
    }
  }

  // Giving results to the function.

  /** Undefined until the call is settled. The value of a success stays in the ledger. */
  private callResult(name: string): Result | undefined {
    const { status, result } = this.operations.get(name) ?? {};
    if (status === "failed_final" || status === "cancelled")
      return { error: stringify(this.journal.ordered(result) ?? { reason: status }) };
    return status === "succeeded" ? {} : undefined;
  }

  private track(action: Action): void {
    const operation = this.operations.get(action.name);
    const result = this.callResult(action.name);
    if (!action.recorded && !this.journal.replaying) this.earlierFailures.delete(action.name); // it follows the cut, so it is tried again
    if (operation) this.unregistered.delete(action);
    else if (!this.journal.failed.has(action.name)) this.unregistered.add(action);
    if (result) this.finish(action, result, operation?.settled_at ? microseconds(operation.settled_at) : 0);
  }

  stepFinished(action: Action, result: Result): void {
    // If the event loop was blocked, the step may have finished long ago. It beats the timers that have not yet won.
    const deadlines = [...this.waits].filter((wait) => this.isAwaited(wait)).flatMap((wait) => wait.until ?? []);
    this.finish(action, result, earliest([this.nowMs(), ...deadlines]) * 1000);
  }

  private finish(action: Action, result: Result, at: number): void {
    this.finished.push({ order: [at, 0, this.sequence++], action, result });
    this.sorted = false;
  }

  private give(action: Action, result: Result & { at?: number }): void {
    const timer = action.kind === "sleep" || (action.kind === "signal" && result.error);
    action.done = true;
    action.position = this.actions.size;
    action.order = [result.at ?? 0, timer ? 1 : 0, this.sequence++];
    this.heldSince = undefined;
    this.skippedTimers = this.graceTurns = 0;
    this.released = false;
    for (const unfinished of [this.calls, this.unregistered, this.waits, this.unused]) unfinished.delete(action);
    this.steps.queued.delete(action.name);
    this.unanswered ||= Boolean(result.error);
    if (result.error)
      action.error = new ERRORS[action.kind as keyof typeof ERRORS](action.name, parse(result.error));
    else
      action.value = revive(
        action.intent
          ? unescape(this.journal.ordered(this.operations.get(action.name)?.result))
          : result.value && parseChecked(result.value),
      );
    if (action.asRequest && !action.error)
      action.value = action.asRequest(action.value, result.signal_id ?? "", result.record);
    this.wake(action);
  }

  private wake(action: Action): void {
    for (const waiter of action.waiters) {
      if (isLost(waiter.strand)) continue;
      action.waiters.delete(waiter);
      action.observed = true;
      waiter.wake();
    }
    if (!action.waiters.size) this.awaited.delete(action);
    else this.withheld = true;
    this.touch();
  }

  private replayOne(): void {
    const { results, starts } = this.journal;
    const entry = results[0];
    const start = starts.values().next().value;
    if (entry && entry.type !== "done") {
      if (entry.type === "fired") {
        const timer = this.foreign.timers().find(({ name }) => name === entry.name);
        if (!timer && this.foreign.hasIo() && this.hold()) return;
        timer?.fire();
      }
      if (entry.name === ALL_RACES) this.release();
      this.uncut.get(entry.name)?.();
      this.uncut.delete(entry.name);
      results.shift();
      return this.touch();
    }
    if (start && start.index < (entry?.index ?? Infinity) && this.awaitForeign()) return;
    const action = entry && this.actions.get(entry.name);
    if (!entry || action?.kind !== entry.kind) {
      if (!this.awaitForeign()) this.diverge(entry ?? start!);
      return;
    }
    const result = action.intent && !entry.error ? this.callResult(action.name) : entry;
    if (!result) return this.adopt(action);
    results.shift();
    this.give(action, { ...result, at: entry.at });
  }

  /** In a retry, lets the database adopt or repeat the earlier run's calls. Nothing new is committed. */
  protected adopt(action: Action): void {
    const intents: Intent[] = [];
    let bytes = 0;
    // A call that has failed may yet lose a race.
    const needed = (call: Action) => call.recorded && (call === action || !this.earlierFailures.has(call.name));
    for (const call of [...this.unregistered].filter(needed).slice(0, MAX_WAITED_OPERATIONS)) {
      bytes += sizeOf(call.intent);
      if (intents.length && bytes > MAX_BATCH_BYTES) break;
      this.unregistered.delete(call);
      intents.push(call.intent!);
    }
    const operations = this.operationIds(this.operations.has(action.name) ? [action] : []);
    this.decide({ decision: "plan", wait: "any", keep: true, consume: [], intents, operations });
  }

  /** Returns whether the function may yet reach a recorded action. Its timers are not waited for again. */
  private awaitForeign(): boolean {
    if (this.foreign.hasIo() && this.hold()) return true;
    const timers = this.foreign.timers();
    const soon = timers.some(({ remainingMs }) => remainingMs <= SHORT_TIMER_MS);
    if (!soon && this.awaitsExternal() && this.hold()) return true;
    if (!timers.length || this.skippedTimers++ >= MAX_SKIPPED_TIMERS) return false;
    timers.reduce((a, b) => (b.remainingMs < a.remainingMs ? b : a)).fire();
    return true;
  }

  /** Returns when a sleep or signal wait ends, as far as is known, and with which signal. */
  private due(action: Action): Due | undefined {
    const deadline = (action.until ?? Infinity) * 1000;
    const index = action.signal ? this.signals.findIndex(({ name }) => name === action.signal) : -1;
    const signal = this.signals[index];
    const at = signal ? microseconds(signal.at) : Infinity;
    if (signal && at <= deadline) return { order: [at, 0, index], action, signal };
    return action.until === null ? undefined : { order: [deadline, 1, 0], action };
  }

  private complete(action: Action, [at]: Order, result: Result, along?: Batch): true {
    const entry: DoneEntry = { type: "done", name: action.name, kind: action.kind, at, ...result };
    this.journal.add(entry, along);
    this.give(action, entry);
    return true;
  }

  /** Returns whether the pod has yet to show a signal that may precede every other signal and timer. */
  private awaitsUnseenSignal(): boolean {
    const unseen = this.more.filter((name) => !this.signals.some((signal) => signal.name === name));
    return unseen.some((name) => [...this.waits].some((action) => action.signal === name && this.isAwaited(action)));
  }

  protected completeOne(): boolean {
    this.keepFailuresOfLosers();
    if (!this.sorted) this.finished.sort((a, b) => compare(b.order, a.order));
    this.sorted = true;
    while (this.finished.at(-1)?.action.done) this.finished.pop();
    let first: Due | undefined;
    const asOf = this.events.timersMayFire(this.asOf) ? this.asOf : 0;
    for (const action of this.awaitsUnseenSignal() ? [] : this.waits) {
      const due = this.isAwaited(action) ? this.due(action) : undefined;
      if (due && (due.signal || due.order[0] <= asOf) && (!first || compare(due.order, first.order) < 0))
        first = due;
    }
    const next = this.finished.at(-1);
    if (next && (!first || compare(next.order, first.order, false) <= 0))
      return this.complete(next.action, next.order, next.result);
    if (!first) return false;
    const { action, order, signal } = first;
    if (!signal && this.steps.running.size && this.graceTurns++ < GRACE_TURNS) {
      this.touch();
      return true;
    }
    if (!signal) {
      const timeout = { error: JSON.stringify({ detail: "no signal arrived in time" }) };
      return this.complete(action, order, action.signal ? timeout : {});
    }
    this.signals = this.signals.filter((other) => other !== signal);
    this.consumed.add(signal.signal_id);
    const result: Result = { value: checked(this.journal.ordered(signal.payload), true) };
    if (action.asRequest) result.signal_id = signal.signal_id;
    if (action.asRequest && signal.kafka_record) result.record = signal.kafka_record;
    return this.complete(action, order, result, { consume: [signal.signal_id] });
  }

  // Decisions.

  touch(): void {
    if (this.scheduled) return;
    this.scheduled = true;
    this.outside.runInAsyncScope(() => setImmediate(() => this.idle()));
  }

  private idle(): void {
    this.scheduled = false;
    const { fired } = this.foreign;
    // A timer that overtook a durable wait must do so again on replay.
    if (fired && this.overlapped && this.changed && !this.ending && !this.journal.replaying)
      this.journal.add({ type: "fired", name: fired });
    this.foreign.fired = undefined;
    this.changed = false;
    this.overlapped = this.awaited.size > 0;
    this.advance();
  }

  private advance(): void {
    this.caughtUp ||= !this.journal.replaying;
    if (!this.send || this.saving) return;
    if (this.unawaited.size) this.checkAwaits();
    if (this.collectUnusedSteps()) return this.work(true);
    if (this.ending) return this.end(this.ending);
    if (this.foreign.timers().some(({ firing }) => firing)) return;
    if (this.withheld)
      for (const action of this.awaited) if (action.done && this.isAwaited(action)) return this.wake(action);
    const awaiting = this.isAwaiting();
    if (!awaiting && this.rescue()) return;
    if (this.journal.replaying) {
      if (awaiting) this.replayOne();
      return;
    }
    const patch = this.missingPatch();
    if (patch) {
      if (awaiting && !this.awaitForeign()) this.diverge(patch);
      return;
    }
    for (const [race, cut] of this.uncut) {
      this.uncut.delete(race);
      this.journal.add({ type: "lost", name: race, late: true });
      cut();
      return this.touch();
    }
    if (!(awaiting && this.completeOne())) this.work(awaiting);
  }

  /** Acts if only a losing branch can let the function continue, as when it holds the slot of a limiter. */
  private rescue(): boolean {
    const { journal } = this;
    const recorded = journal.results[0]?.name === ALL_RACES;
    if (!recorded && (this.steps.running.size || this.foreign.pending())) return false;
    if (recorded || (!this.released && this.awaited.size && !this.hold())) {
      if (recorded) journal.results.shift();
      else if (!journal.replaying) journal.add({ type: "lost", name: ALL_RACES, late: true });
      this.release();
      return true;
    }
    // A promise that is newer than the defeat more likely belongs to something else, such as a shared limiter.
    if (!this.released || this.awaitsExternal(this.strands.lostAt) || this.hold()) return false;
    const detail = "the task waits for a branch that lost ctx.race(); await the branch itself to resume it";
    this.ending = { decision: "fail", failure: describe(new Fail(detail, { reason: "invalid_use" })) };
    this.touch();
    return true;
  }

  /** Rejects the waits of losing branches and, in a closed run, of steps, so that they give up what they hold. */
  private release(): void {
    this.released = true;
    this.heldSince = undefined;
    const waits = [...this.awaited].flatMap((action) => [...action.waiters].map((waiter) => ({ action, waiter })));
    for (const { action, waiter } of waits) this.cancel(action, waiter);
    if (!this.closed) this.touch();
  }

  private cancel(action: Action, waiter: Waiter): void {
    if (!(this.closed && action.kind === "step") && !isLost(waiter.strand)) return;
    action.waiters.delete(waiter);
    if (!action.waiters.size) this.awaited.delete(action);
    const detail = this.closed
      ? "this execution of the task has ended"
      : "this branch lost ctx.race() and was cancelled, because the task waited for something that it may hold";
    queueMicrotask(() => {
      silence(waiter.strand);
      waiter.cancel(new Fail(detail, { reason: "invalid_use" }));
    });
  }

  /** True if closing the run may free something that another run waits for. */
  get hasSuspendedLosers(): boolean {
    return [...this.awaited].some(({ waiters }) => [...waiters].some(({ strand }) => isLost(strand)));
  }

  /** Returns whether the function waits for a promise that only code outside the run may resolve. */
  awaitsExternal(bornAfter = 0): boolean {
    for (const strand of this.strands.external)
      if (strand.born > bornAfter && strand.consumers.size && !isLost(strand)) return true;
    return false;
  }

  /** In a retry, a call that has lost a race keeps its earlier failure, because later work may replace it. */
  private keepFailuresOfLosers(): void {
    for (const action of this.earlierFailures.size ? this.unregistered : []) {
      const failure = this.earlierFailures.get(action.name);
      if (!failure || !this.isUnwantedCall(action, true)) continue;
      this.operations.set(action.name, failure);
      action.withdrawn = true;
      this.track(action);
    }
  }

  private register(): void {
    this.keepFailuresOfLosers();
    for (const action of this.unregistered) this.journal.unsaved.push({ intents: [action.intent!] });
    this.unregistered.clear();
  }

  protected work(awaiting: boolean): void {
    if (!this.lingering.any) this.register(); // a call may undo what that attempt has yet to do
    this.events.register();
    const { steps } = this;
    for (const step of steps.running.keys()) if (step.action.abortable && !this.isWanted(step.action)) steps.requeue(step);
    const now = this.nowMs();
    const waits = [...this.waits].filter((action) => this.isAwaited(action));
    const queued = [...steps.queued.values()].filter(({ action }) => this.isWanted(action));
    const due = queued.filter((step) => steps.dueMs(step) <= now);
    const retries = queued.map((step) => steps.dueMs(step)).filter((time) => time > now);
    const times = [...retries, ...waits.flatMap((action) => action.until ?? [])];
    const idle = awaiting && !steps.running.size;
    let hold = false;
    if (awaiting && !this.ending && (this.foreign.pending() || this.awaitsExternal())) {
      if (this.fireRecordedTimer(times)) return;
      hold = idle && !due.length && this.holdForForeign(times);
    }
    if (idle && !due.length && !hold && !this.unregistered.size) {
      const signals = waits.flatMap((action) => action.signal ?? []);
      this.park(this.ending ? new Set() : this.calls, signals, times);
    } else if (idle && this.draining) {
      this.commit({ decision: "continue", keep: true });
    } else if (this.journal.unsaved.length) {
      // Earlier results are durable before another step starts.
      if (awaiting || due.length || !this.unfollowed.length) this.commit();
    } else if (idle && (due.length || this.unregistered.size) && this.lingering.any) {
      this.commit({ decision: "continue", keep: true }); // the pod resumes it once that attempt has stopped
    } else {
      if (!this.draining && !this.lingering.any) for (const step of due) steps.start(step);
      this.tellPod(earliest(times));
      if (this.progress.unsent.size) this.commit(); // last, so that frequent saves hold back no other step
    }
  }

  private tellPod(timerMs: number): void {
    if (timerMs !== Infinity && timerMs !== this.timerMs) this.send?.("timer", { at: (this.timerMs = timerMs) });
    if (this.steps.running.size) this.keepalive ??= setTimeout(() => this.keepAlive(), this.keepaliveMs()).unref();
  }

  private keepaliveMs(): number {
    return Math.max(0, this.savedAt + Math.min(KEEPALIVE_MS, this.timeoutMs / 3) - performance.now());
  }

  /** An empty save restarts the pod's timeout, so that a step's timeout and attempts apply. */
  private keepAlive(): void {
    this.keepalive = undefined;
    if (!this.send || !this.steps.running.size) return;
    if (!this.saving && this.keepaliveMs() < 1) this.journal.unsaved.push({});
    this.touch();
  }

  /** Keeps the deadline of a foreign timer that a replay has restarted. */
  private fireRecordedTimer(times: number[]): boolean {
    for (const timer of this.foreign.timers()) {
      const until = this.journal.timers.get(timer.name);
      if (until === undefined) continue;
      if (until * 1000 <= this.asOf) {
        this.journal.timers.delete(timer.name); // an interval stays pending
        timer.fire();
        return true;
      }
      times.push(until);
    }
    return false;
  }

  /** Returns whether to keep the lease for foreign work. If not, adds to `times` when to look at it again. */
  private holdForForeign(times: number[]): boolean {
    const timers = this.foreign.timers().filter(({ name }) => !this.journal.timers.has(name));
    const soon = this.foreign.hasIo() || timers.some(({ remainingMs }) => remainingMs <= SHORT_TIMER_MS);
    const external = this.awaitsExternal();
    if ((soon || (external && !this.agentWaits)) && this.hold()) return true;
    if (soon) times.push(this.nowMs() + POLL_MS);
    else if (external && this.maxPollMs) times.push(this.nextPoll());
    for (const { name, remainingMs } of timers) {
      if (remainingMs <= SHORT_TIMER_MS) continue;
      const until = this.nowMs() + remainingMs;
      this.journal.timers.set(name, until);
      this.journal.add({ type: "timer", name, until });
      times.push(until);
    }
    return false;
  }

  /** Nothing wakes a parked run when an external promise settles, so it looks again at growing intervals. */
  private nextPoll(): number {
    const name = `$poll:${this.actions.size}`;
    const now = this.nowMs();
    if (!this.journal.timers.has(name)) {
      this.journal.timers.set(name, now);
      this.journal.add({ type: "timer", name, until: now });
    }
    return now + Math.min(Math.max(POLL_MS, Math.floor((now - this.journal.timers.get(name)!) / 2)), this.maxPollMs);
  }

  /** Returns true until the function has made no progress for `patienceMs`. */
  private hold(): boolean {
    this.heldSince ??= performance.now();
    if (performance.now() - this.heldSince >= this.patienceMs) return false;
    clearTimeout(this.recheck);
    this.recheck = setTimeout(() => this.touch(), 100);
    return true;
  }

  private operationIds(actions: Action[]): string[] {
    const { tenant_id, run_id } = this.context;
    return actions.map(
      ({ name, intent }) =>
        this.operations.get(name)?.operation_id ?? `${tenant_id}/${run_id}/${name}/${intent?.effect_version ?? 1}`,
    );
  }

  private park(calls: Set<Action>, signals: string[], times: number[]): void {
    const implicit = new Set(this.journal.unsaved.flatMap((item) => item.intents ?? []).map((intent) => intent.id));
    const names = [...new Set(signals)];
    const listed: Action[] = [];
    for (const call of calls) if (listed.push(call) === (this.wideWait ?? MAX_WAITED_OPERATIONS)) break;
    if ((calls.size > listed.length && !this.wideWait) || names.length > MAX_WAITED_SIGNALS) times.push(this.nowMs() + POLL_MS);
    this.commit({
      decision: "plan",
      wait: "any",
      keep: true,
      operations: this.operationIds(listed.filter((action) => !implicit.has(action.name))),
      signals: names.length ? names.slice(0, MAX_WAITED_SIGNALS) : undefined,
      ms: times.length ? Math.min(Math.max(0, earliest(times) - this.nowMs()), MAX_WAIT_MS) : undefined,
    });
  }

  protected end(ending: Decision): void {
    if (this.pauseMs) return this.commit({ decision: "plan", wait: "any", operations: [], ms: this.pauseMs });
    if (this.divergence) return this.decide(ending);
    if (ending.decision === "fail") {
      // A failed attempt takes neither consumed signals nor intents, so those are committed first.
      return this.commit(this.journal.unsaved.some((item) => item.consume ?? item.intents) ? undefined : ending);
    }
    this.register();
    const unsettled = [...this.calls].filter(({ name }) => !this.callResult(name) && !this.journal.failed.has(name));
    const blocking = unsettled.filter((action) => {
      const operation = this.operations.get(action.name);
      return !action.detached || !operation || operation.status === "prepared" || operation.unsent;
    });
    if (blocking.length)
      this.park(new Set(blocking), [], blocking.some((action) => action.detached) ? [this.nowMs() + POLL_MS] : []);
    else if (this.refuseUnused()) this.touch();
    else this.commit({ ...ending, detach: this.operationIds(unsettled) });
  }

  /** True for a call or child that a losing branch started, unless it is detached or other code awaits it. */
  /** The function may await a losing handle again, until it returns or rolls back. */
  private isLeaving(): boolean {
    return this.ending ? this.ending.decision !== "fail" : this.rollbacks.at(-1)?.done === false;
  }

  private isUnwantedCall(action: Action, leaving = this.isLeaving()): boolean {
    const lost = isLost(action.owner) || (leaving && (action.abandoned || action.waiters.size > 0));
    return action.intent !== undefined && !action.detached && (action.givenUp || (lost && !this.isAwaited(action)));
  }

  /** Returns the calls of losing branches that the pod has not been told about. */
  private takeWithdrawals(): string[] {
    const calls = [...this.calls].filter((call) => !call.withdrawn && !this.unregistered.has(call) && this.isUnwantedCall(call));
    calls.length = Math.min(calls.length, MAX_WAITED_OPERATIONS);
    for (const call of calls) call.withdrawn = true;
    return calls.map(({ name }) => name);
  }

  /** Sends the decision, or only a save if there is none or the unsaved work needs several commits. */
  private commit(decision?: Decision): void {
    this.unfollowed.length = 0;
    const batch = this.journal.take();
    if (this.progress.unsent.size) batch.progress = this.progress.take();
    if (batch.journal) this.progressedAt = performance.now();
    const listen = this.events.listen();
    if (listen.length) batch.listen = listen;
    const withdraw = this.races && !this.journal.unsaved.length ? this.takeWithdrawals() : [];
    if (withdraw.length) batch.withdraw = withdraw;
    const children = this.cancelled.filter(({ intent, done }) => intent && !done).slice(0, MAX_WAITED_OPERATIONS);
    if (children.length) batch.cancel = children.map(({ name }) => name);
    if (!decision || this.journal.unsaved.length) {
      this.saving = true;
      return this.send!(
        "save",
        batch.intents ? { decision: "plan", wait: "none", ...batch } : { decision: "continue", ...batch },
      );
    }
    this.decide({ ...decision, ...batch });
  }

  protected decide(decision: Decision): void {
    const send = this.send!;
    this.progress.settle(false);
    this.send = undefined;
    if (decision.decision === "succeed" || decision.decision === "continue_as_new") this.reportUnawaited();
    if (!decision.keep) this.close();
    send("decide", decision);
  }
}
