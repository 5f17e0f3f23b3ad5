// Runs tasks in unit tests, without a pod or any service. The runner replaces the database with a model and uses the
// real worker code. It replays the function after every wait, so code that is not deterministic fails here first.
import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import { NO_LIMIT } from "./run/attempts.js";
import { Errors } from "./testing/testing-errors.js";
import type { App, Task, Tool } from "./app.js";
import { transactional } from "./database/tool.js";
import { watchTaskFunctions } from "./run/determinism.js";
import { encodeState, type EntityKey, keyText, readState } from "./run/entity.js";
import { HoldfastError, TaskFailed } from "./errors.js";
import { type EventKey, signalName } from "./run/event-waits.js";
import type { Decision, Divergence, Intent, JournalRow, LedgerRow, Message, Signal, StepContext } from "./worker/protocol.js";
import { message, type Published } from "./run/publish.js";
import { type KafkaRecord, type WireRecord, wireRecord } from "./records.js";
import { check, type History } from "./run/replay-check.js";
import { Run } from "./run/replay.js";
import { inStoredOrder, type Json, type Known, parse, stringify, withSortedKeys } from "./values/json.js";
import { REPLY } from "./run/live.js";
import { operationName, storedName } from "./tools/requests.js";
import { NoReply } from "./streams.js";
import { compensationRequest, fill, type Kind, NotModelled, queueingOption, remoteIdIn, selectKey } from "./testing/testing-options.js";
import { beforeKeptRollback, forgottenSignal, recordedNames, rewind, standingStep } from "./testing/testing-rewind.js";
import { clearTimeout, setTimeout } from "./run/timers.js";
import { UNUSED_WORK } from "./run/unused.js";
import { OMITTED, runLookup, runTool, type Undone } from "./tools/tools.js";
import { revive } from "./values/type-changes.js";
import { EVENT_PREFIX } from "./tools/undo.js";
import { type Duration, MAX_TIMER_MS, milliseconds, plain, plainInput, plainPayload } from "./values/values.js";
import { runTask } from "./worker/worker.js";

/** Built-in tools. */
const UNDO = "holdfast.undo";
const ROLLBACK = "holdfast.rollback";
const SENT_UNDO = ".undo.compensate";
const MAX_SENDS = 10;
/** The default of worker.NAME.stop_timeout_ms. */
const STOP_MS = 5000;
/** The default of tool.NAME.max_response_bytes. */
const RESPONSE_BYTES = 16 * 1024 * 1024;
/** The defaults of handler.NAME. */
const RETRY_MS = 1000;
const RETRY_MAX_MS = 3_600_000;
/** A periodic timer in the task function would wake a blocked run for ever. */
const MAX_IDLE_WAKES = 100;
/** Between lookups of one call. The delay doubles. */
const LOOKUP_MS = 1000;
const LOOKUP_MAX_MS = 3_600_000;
/** Added to a task's timeout, so that a busy machine does not fail a test. */
const STALL_MS = 5000;

export { type History, NotModelled };
export { type EnqueuedTask, Recorder } from "./testing/testing-recorder.js";

/** The code cannot replay a recorded history. `failure.step` names the first action that differs. */
export class Diverged extends HoldfastError {
  constructor(
    taskId: string,
    readonly failure: Divergence,
  ) {
    super(`task "${taskId}": ${failure.detail}`);
  }
}

/**
 * The run cannot finish until the test sends a signal or event, decides an approval or resolves an unknown outcome.
 * It also reports an error that a pod would keep retrying.
 */
export class Blocked extends HoldfastError {}

/** A tool call or child task in the simulated ledger. */
export interface Call {
  name: string;
  tool: string;
  request: unknown;
  key: string;
  status: "prepared" | "dispatching" | "unknown" | "succeeded" | "failed_final" | "cancelled";
  result?: unknown;
  executions: number;
  /** How often the tool's lookup function was called. */
  lookups: number;
  /** From Accepted. */
  remoteId?: string;
  child?: TestRun;
  /** Undefined if the tool needs none. */
  approval?: "pending" | "approved" | "denied" | "expired" | "withdrawn";
}

/** What the ledger keeps about a call or child across the runs of its task. */
interface Effect {
  call: Call;
  /** A sequence number. */
  created: number;
  /** That of its decision. */
  decided: number;
  /** Orders the undos that new code has added after one effect. */
  nth: number;
  runId: string;
  version: number;
  detached: boolean;
  intent: Intent;
  /** Because it may repeat an earlier effect. */
  held?: boolean;
  /** Of an undo: its step, if that last executed before the undo was sent. */
  step?: string;
  /** A sequence number: when it was undone. */
  stoodUntil?: number;
  /** It holds nothing, because a changed request was sent as well. */
  left?: boolean;
  undoneBeforeRetry?: boolean;
  /** An undo that the task has registered. */
  registered?: { tool: string; request?: unknown };
  undo?: Call;
  /** Decided by an operator, or for a child by a rollback. */
  gone?: boolean;
}

/** What the function of each compensation is told about its call. */
const undoneCalls = new WeakMap<Call, Undone>();

const isUndone = ({ gone, undo }: Effect) => Boolean(gone) || undo?.status === "succeeded";
const versionOf = ({ key }: Call) => Number(key.split("/").at(-1));
const remains = (effect: Effect) => effect.call.status === "succeeded" && !isUndone(effect);
const undoFailed = ({ gone, undo }: Effect) => gone === undefined && ["failed_final", "cancelled"].includes(undo?.status ?? "");
const toolOf = (intent: Intent) => intent.tool ?? "holdfast.task";
const answers = ({ call }: Effect, intent: Intent) =>
  call.tool === toolOf(intent) && isDeepStrictEqual(call.request, intent.input ?? intent.request);

/** Returns whether a run with these calls has made an earlier call or child again, or need not. */
function isReached({ call: old, version, left = false }: Effect, calls: Map<string, Call>): boolean {
  const call = calls.get(old.name);
  if (!call || left) return left;
  const sameChild = old.child && call.tool === old.tool && (isDeepStrictEqual(call.request, old.request) || old.status !== "succeeded");
  return call === old || versionOf(call) > version || Boolean(sameChild);
}

function newCall(name: string, tool: string, request: unknown, runId: string, version: number): Call {
  return { name, tool, request, key: `default/${runId}/${name}/${version}`, status: "prepared", executions: 0, lookups: 0 };
}

export interface RunnerOptions {
  /** Replaces tool functions by name, and supplies configured tools. */
  tools?: Record<string, Tool["run"]>;
  /** Replaces lookup functions by the tool's name. A replaced tool has only the lookup that is given here. */
  lookups?: Record<string, NonNullable<Tool["lookup"]>>;
  /** Names configured tools that have approval = required. */
  requireApproval?: string[];
  /** Names options of the configuration that the runner may ignore instead of throwing NotModelled. */
  ignoreOptions?: string[];
  /** Simulates one crash; see eachCrash(). */
  crashAt?: number;
}

const isOpen = (call: Call) => ["prepared", "dispatching", "unknown"].includes(call.status);

function refuse(call: Call, approval: Call["approval"], reason: string, detail: string): void {
  Object.assign(call, { approval, status: "failed_final", result: inStoredOrder({ reason, detail }) });
}

/** Its clock moves only when the runner's does. */
class Execution extends Run {
  // On import, so that a test's own mocks replace the observers and restore them.
  static {
    if (process.env.HOLDFAST_DEV !== "0") watchTaskFunctions();
  }

  protected override patienceMs = 1000;
  protected override maxPollMs = 0;

  override nowMs(): number {
    return Math.floor(this.asOf / 1000);
  }
}

/** One key of an entity: the JSON of its state, and its events in order. */
interface KeyQueue {
  state?: unknown;
  events: TestRun[];
}

/** A task under test. */
export class TestRun<Out = unknown> {
  status: "running" | "succeeded" | "failed" | "cancelled" = "running";
  readonly events: [type: string, data: unknown][] = [];
  readonly published: Published[] = [];
  readonly calls = new Map<string, Call>();
  /** The last committed value of ctx.setState(). */
  state: unknown = null;
  /** As a reader has them after applying the resets. */
  chunks: { step: string; data: unknown }[] = [];
  runId: string = randomUUID();
  /** Whether a rollback of the latest run has ended. */
  rolledBack = false;
  /** The run of the `onFailure` task, once this one has failed. */
  failureHook?: TestRun;
  /** @internal */
  wakeMs = 0;
  /** @internal */
  concurrency?: { key: string; limit: number };
  /** @internal A sequence number. */
  began: number;
  /** What the events of its key share, if the task is an entity. */
  private key?: KeyQueue;
  /** The context's field, once the event has had its turn. */
  private entity?: StepContext["entity"];
  private stopsKey = false;
  /** To the entity's state. */
  private applied = false;
  private rollingBack = false;
  /** And has not been rolled back since. */
  private hasSucceeded = false;
  private diverged = false;
  private outcome: unknown;
  private failures = 0;
  private idleWakes = 0;
  private executing = false;
  /** In the order of settlement. */
  private readonly settledAt = new Map<Call, string>();
  private readonly journal: JournalRow[] = [];
  private link = 1;
  private firstInput: unknown;
  /** Their journal rows, which hold replies. */
  private earlierLinks: JournalRow[] = [];
  private signals: Signal[] = [];
  private readonly consumed = new Set<string>();
  private readonly streaming = new Set<string>();
  /** By run. */
  private readonly savedProgress = new Map<string, Record<string, unknown>>();
  private deadlineMs = Infinity;
  private listen: string[] = [];
  /** Of all its runs, oldest first. */
  private readonly effects: Effect[] = [];
  /** Of each earlier run. */
  private readonly earlierCalls: Map<string, Call>[] = [];
  /** The calls up to a rollback request that the latest run keeps. */
  private readonly replayed = new Map<string, Call>();
  private parent?: TestRun;
  private hookOf?: TestRun;
  /** The rollback is automatic. */
  private guarded = false;
  private blockedByCall = false;
  /** The sequence number of its latest decision. */
  private decided = 0;
  private awaitedCalls: Call[] = [];
  /** @internal */
  kafkaRecord?: WireRecord;
  private awaitedSignals: string[] = [];

  constructor(
    private readonly runner: Runner,
    /** @internal */ readonly task: Task,
    private input: unknown,
    readonly taskId: string,
    readonly maxAttempts: number,
  ) {
    this.began = runner.sequence++;
  }

  /** Skips time until the run ends, and returns its output. Throws TaskFailed or Blocked. */
  async result(): Promise<Out> {
    this.runner.beginWait();
    while (this.status === "running") {
      if (await this.runner.wait()) continue;
      throw new Blocked(`${this.taskId} waits for ${this.waits()}`);
    }
    if (this.status !== "succeeded") throw new TaskFailed(this.taskId, this.status, this.outcome);
    return revive(this.outcome) as Out;
  }

  async signal(name: string, payload?: unknown, options: { record?: Partial<KafkaRecord> } = {}): Promise<void> {
    await this.send(name, payload, randomUUID(), options.record);
  }

  /** Sends a signal, skips time until the task replies, and returns the reply. Throws NoReply or Blocked. */
  async request<Reply = unknown>(name: string, payload?: unknown): Promise<Reply> {
    const signalId = randomUUID();
    await this.send(name, payload, signalId);
    this.runner.beginWait();
    for (;;) {
      for (const entry of [...this.earlierLinks, ...this.journal].flatMap((row) => row.entries))
        if (entry.type === "start" && entry.name === REPLY + signalId) return revive(parse(entry.value as string)) as Reply;
      if (this.status !== "running") throw new NoReply(`task "${this.taskId}" has ended without replying to "${name}"`);
      if (!(await this.runner.wait()))
        throw new Blocked(`${this.taskId} waits without having replied to "${name}"`);
    }
  }

  private async send(name: string, payload: unknown, signalId: string, record?: Partial<KafkaRecord>): Promise<void> {
    if (this.status === "succeeded" || this.status === "cancelled") return;
    this.signals.push({
      signal_id: signalId,
      name,
      payload: plainPayload(name, payload, this.task.preserveTypes ?? false),
      ...(record && { kafka_record: wireRecord(record) }),
      at: this.runner.now.toISOString(),
    });
    await this.runner.settle();
  }

  /** Decides an unknown outcome, as an operator would. */
  async resolve(name: string, result?: unknown, { succeeded = true } = {}): Promise<void> {
    const call = this.calls.get(name) ?? this.calls.get(operationName("a call name", name));
    if (call?.status !== "unknown") throw new RangeError(`call "${name}" is ${call?.status}, not unknown`);
    call.status = succeeded ? "succeeded" : "failed_final";
    call.result = plain("the result", result);
    if (succeeded && this.status === "cancelled") this.compensate(call);
    await this.runner.settle();
  }

  /** Lets a call be sent that waits for approval, or that a retry holds because it may repeat an effect. */
  async approve(name: string): Promise<void> {
    this.pending(name).approval = "approved";
    await this.runner.settle();
  }

  /** Fails a call that waits for approval. */
  async deny(name: string, reason: string): Promise<void> {
    refuse(this.pending(name), "denied", "approval_denied", reason);
    await this.runner.settle();
  }

  private pending(name: string): Call {
    const call = this.calls.get(name) ?? this.calls.get(operationName("a call name", name));
    if (call?.approval !== "pending") throw new RangeError(`call "${name}" is not waiting for approval`);
    return call;
  }

  async cancel(): Promise<void> {
    this.end("cancelled", { reason: "cancelled" });
    await this.runner.settle();
  }

  /** Lets an entity's key go on without this failed event, like `holdfast skip`. */
  async skip(): Promise<void> {
    if (!this.stopsKey) throw new RangeError(`${this.taskId} stops no key`);
    this.stopsKey = false;
    await this.runner.settle();
  }

  /** @internal Queues an entity's event. A retry keeps its place. */
  joinKey(): void {
    if (this.key) {
      if (this.applied) this.end("failed", { reason: "superseded", detail: "the entity has already applied this event" });
      if (this.key.events.slice(this.key.events.indexOf(this) + 1).some((run) => run.entity))
        this.end("failed", { reason: "superseded", detail: "a later event of the key has started" });
      this.stopsKey = false;
      return;
    }
    const keyBy = String(this.task.options.key_by);
    const modelled = /^(\/|key$|key:\/)/.test(keyBy);
    if (!modelled) this.runner.refuse("task", this.task.name, "key_by", ' (all events then have the key "")');
    const key = modelled ? selectKey(keyBy, this.input, this.kafkaRecord) : "";
    if (key === undefined) return this.end("failed", { reason: "invalid_key", detail: "key_by finds no string, number or boolean" });
    this.key = this.runner.keyQueue(this.task, key);
    this.key.events.push(this);
  }

  /** @internal Returns the earlier event that holds or stops the entity's key. */
  ahead(): TestRun | undefined {
    return this.key?.events.slice(0, this.key.events.indexOf(this)).find((run) => run.stopsKey || !run.hasResult());
  }

  /** Cancels the run if it is active, and undoes its effects, like `holdfast rollback`. */
  async rollback(): Promise<void> {
    if (this.parent?.effects.some((effect) => effect.call.child === this && remains(effect) && !effect.detached))
      throw new RangeError("the parent task relies on this child; roll back the parent");
    this.end("cancelled", { reason: "cancelled" });
    this.rollingBack = true;
    this.guarded = false;
    await this.runner.settle();
  }

  /** Records whether an effect is gone after its compensation has failed, like `holdfast op undone`. */
  async undone(name: string, { gone = true } = {}): Promise<void> {
    const failed = this.effects.find((effect) => effect.call.name === operationName("a call name", name) && undoFailed(effect));
    if (!failed) throw new RangeError(`call "${name}" has no failed compensation`);
    failed.gone = gone;
    await this.runner.settle();
  }

  /**
   * Continues from the recorded steps. `fromStep` and later work are executed again.
   * Throws NotModelled if that goes back to before a consumed signal, for which `holdfast retry` needs a decision.
   */
  async retry(options: { fromStep?: string; allowAfterHook?: boolean; allowSucceeded?: boolean } = {}): Promise<void> {
    const { fromStep, allowAfterHook, allowSucceeded } = options;
    if (this.applied) throw new RangeError("the entity has already applied this event; to apply it twice, start it again");
    if (!this.canRetry())
      throw new RangeError("only a run that has ended without unknown outcomes or unfinished undos can be retried");
    if (fromStep !== undefined && !recordedNames(this.journal).has(fromStep))
      throw new RangeError(`the run has recorded no step "${fromStep}"`);
    if (this.status === "succeeded" && !allowSucceeded)
      throw new RangeError("the task has succeeded; to execute it again, pass allowSucceeded");
    if (!allowAfterHook && this.family().some((run) => run.failureHook?.mayUndo() && run.journal.some((row) => row.entries.some((e) => "name" in e))))
      throw new RangeError("the failure hook may undo work that this retry would reuse; pass allowAfterHook");
    this.restart(fromStep === undefined ? [] : [fromStep]);
    await this.runner.settle();
  }

  private mayUndo(): boolean {
    const notified = this.family().some((run) => run.effects.some(({ call }) => this.isNotice(call)));
    return this.status === "running" || !notified || this.unreached().length > 0;
  }

  private canRetry(): boolean {
    return this.status !== "running" && !this.rollingBack && !this.isUnsettled();
  }

  private isUnsettled(): boolean {
    return [...this.calls.values()].some((call) => isOpen(call) && call.tool !== ROLLBACK) || this.effects.some(undoFailed);
  }

  private rewind(steps: string[], interrupted = false): void {
    const notices = new Set(this.effects.flatMap(({ call }) => (this.isNotice(call) && this.status !== "succeeded" ? call.name : [])));
    if (!steps.length && !interrupted && !notices.size && !this.effects.some((effect) => effect.registered)) return;
    const undone = this.effects.flatMap(({ call, step }) => (step && steps.includes(call.name) ? step : []));
    const entries = [rewind(this.journal, [...steps, ...undone], notices, interrupted)];
    this.journal.push({ run_id: this.runId, revision: this.journal.length + 1, entries });
  }

  private hasRequestedRollback(): boolean {
    return [...this.earlierCalls, this.calls].some((calls) => calls.has(`${ROLLBACK}:1`));
  }

  /** Returns whether the effect remains, or a call of its child or of a task below that. */
  private stands(effect: Effect): boolean {
    const below = effect.call.child?.applied ? [] : (effect.call.child?.family() ?? []).flatMap((run) => run.effects);
    return [effect, ...below.filter((other) => this.isSingle(other))].some(remains);
  }

  /** Whether it is one effect: a call, or an event that an entity has taken. */
  private isSingle({ call }: Effect): boolean {
    return !call.child || (Boolean(call.child.task.entity) && call.status === "succeeded");
  }

  /** Chooses the calls to replay, and returns what a retry forgets because the task has requested rollbacks. */
  private requestedRewind(steps: string[]): string[] {
    if (!this.hasRequestedRollback()) return [];
    const stands = new Map(this.effects.map((one) => [one.call.name, this.stands(one) && !this.isNotice(one.call)]));
    const kept = beforeKeptRollback(this.journal, steps, stands);
    const latest = [...new Map(this.earlierCalls.flatMap((calls) => [...calls])).values()];
    const undone = new Set(this.effects.filter(isUndone).map(({ call }) => call));
    this.replayed.clear();
    for (const call of latest) if (kept.has(call.name) && call.status === "succeeded") this.replayed.set(call.name, call);
    for (const { call, step } of this.effects) if (step && kept.has(step)) kept.add(call.name);
    return latest.filter((c) => !kept.has(c.name) && (c.tool === ROLLBACK || undone.has(c))).map(({ name }) => name);
  }

  private restart(steps: string[]): void {
    for (const effect of this.effects) effect.undoneBeforeRetry = isUndone(effect);
    this.earlierCalls.push(new Map(this.calls));
    this.rewind([...steps, ...this.requestedRewind(steps)], this.status === "cancelled");
    for (const { task, journal } of this.family()) {
      const signal = forgottenSignal(journal);
      const context = ` (the retry goes back to before the signal "${signal}", and would then wait for a new one)`;
      if (signal) this.runner.refuse("task", task.name, "reuse_signals", context);
    }
    this.rolledBack = this.diverged = false;
    this.failureHook = undefined;
    this.began = this.runner.sequence++;
    this.calls.clear();
    this.settledAt.clear();
    this.streaming.clear();
    this.chunks = [];
    this.state = null;
    this.status = "running";
    this.runId = randomUUID();
    this.failures = this.wakeMs = this.idleWakes = 0;
    if (this.task.entity) this.joinKey();
    if (steps.length > 0 || !this.effects.some((effect) => effect.registered)) return;
    const step = standingStep(this.journal, new Map(this.effects.map((effect) => [effect.call.name, remains(effect)])));
    if (step !== undefined)
      this.end("failed", { reason: "step_not_undone", detail: `"${step}" was not undone; retry from that step to repeat it` });
  }

  private waits(): string {
    const ahead = this.ahead();
    if (ahead) return `${ahead.taskId}, which ${ahead.stopsKey ? "has failed and stops" : "holds"} its key`;
    const calls = this.awaitedCalls.map((call) => {
      const { name, child, approval, status } = call;
      if (child?.stopsKey) return `"${name}" (${child.taskId} has failed and stops its key)`;
      const below = child?.status === "running" && child.waits();
      return `"${name}" (${below ? `waits for ${below}` : approval === "pending" ? "needs approval" : status})${this.runner.callErrors.get(call) ?? ""}`;
    });
    return [...this.awaitedSignals.map((name) => `signal "${name}"`), ...calls].join(", ");
  }

  private end(status: TestRun["status"], outcome: unknown): void {
    if (this.status !== "running") return;
    this.status = status;
    this.outcome = inStoredOrder(outcome);
    if (this.key && status === "succeeded") {
      this.key.state = structuredClone(this.outcome);
      this.applied = true;
    }
    if (this.key && status === "failed") this.stopsKey = (outcome as { reason: string }).reason !== "invalid_input";
    if (status === "succeeded") this.signals = []; // otherwise they wait for a retry
    if (status === "failed") {
      const { reason } = outcome as Divergence;
      this.diverged =
        reason === "replay_diverged" || [...this.calls.values()].some((call) => call.status === "failed_final" && call.child?.diverged);
    }
    for (const call of this.calls.values()) {
      if (this.effects.some(({ undo }) => undo === call)) continue;
      if (call.child && isOpen(call)) call.child.diverged ||= this.diverged;
      if (call.approval === "pending") call.approval = "withdrawn";
      if (call.status === "prepared") call.status = "cancelled";
      else if (call.child && isOpen(call) && status !== "succeeded") {
        call.child.end("cancelled", { reason: "cancelled" });
        call.child.stopsKey = false;
      }
      if (call.status === "unknown" && status === "cancelled" && this.runner.optionsOf(call).on_cancel === "remote_cancel")
        this.runner.refuse("tool", call.tool, "remote_cancel_tool");
    }
    const causes = String(this.task.options.rollback_on).split("_or_");
    const wanted = causes.includes(status === "failed" ? "failure" : "cancel") || this.effects.some((effect) => effect.registered);
    this.hasSucceeded ||= status === "succeeded" && !this.parent;
    this.guarded ||= !this.rollingBack;
    this.rollingBack ||= wanted && status !== "succeeded" && !this.diverged && !this.hasSucceeded;
    const { taskId: task_id, runId: run_id, task, input } = this;
    const hooked = status === "failed" || (status === "cancelled" && task.options.hook_on_cancel);
    if (task.options.on_failure && hooked && !task_id.startsWith("failure:")) {
      const failed = { task_id, run_id, handler: task.name, input, failure: this.outcome };
      this.failureHook = this.runner.create(String(task.options.on_failure), failed, `failure:${run_id}`);
      this.failureHook.hookOf = this;
    }
  }

  private noteStep(name: string): void {
    const undo = storedName(`${name}.undo`);
    for (const effect of this.effects) if (effect.call.name === undo) effect.step = remains(effect) ? name : undefined;
  }

  private root(): TestRun {
    return this.parent?.root() ?? this;
  }

  /** Returns the effects for which a rollback of this task calls the tool. */
  private undoneBy(tool: string): Effect[] {
    const effects = this.family().flatMap((run) => run.effects).filter(({ call }) => ["succeeded", "unknown"].includes(call.status));
    return effects.filter(({ call, registered }) => tool === (registered?.tool ?? this.runner.optionsOf(call).compensate_tool));
  }

  /** Returns whether the call belongs to a failure hook, and a rollback of the failed run would make it too. */
  private repeatsUndo({ tool, request }: Call): boolean {
    const effects = this.root().hookOf?.undoneBy(tool) ?? [];
    return effects.some(({ call, registered }) => call.tool !== tool || isDeepStrictEqual(registered?.request, request));
  }

  /** Returns this task and the children that a rollback covers. */
  private family(): TestRun[] {
    const covered = this.effects.filter((effect) => !effect.call.child?.applied);
    const children = new Set(covered.flatMap(({ call, detached }) => (detached ? [] : (call.child ?? []))));
    return [this, ...[...children].flatMap((child) => child.family())];
  }

  /** @internal Returns whether new work waits for its rollback. It does not wait for a blocked one that has no undos. */
  isSendingUndos(): boolean {
    if (!this.rollingBack) return false;
    const family = this.family();
    return family.some((run) => run.effects.some((effect) => effect.registered)) || !family.some((run) => run.isBlocked());
  }

  private isBlocked(): boolean {
    if (this.blockedByCall) return true;
    return [...this.calls.values()].some((call) => call.status === "unknown" || call.approval === "pending") || this.effects.some(undoFailed);
  }

  /** Returns whether its parent may continue. The response to a failure must not overtake an undo. */
  private hasResult(): boolean {
    return this.status === "succeeded" || (this.status !== "running" && !this.family().some((run) => run.isSendingUndos()));
  }

  /** Starts the next compensation, or ends the rollback. Returns false if it has to wait. */
  private advanceRollback(): boolean {
    const family = this.family();
    const wasBlocked = this.blockedByCall;
    this.rolledBack = this.blockedByCall = false;
    // This rollback takes over the compensations of a child that has ended.
    for (const child of family.slice(1)) child.rollingBack &&= child.status === "running" || child.isSendingUndos();
    if (family.some((run) => run.isUnsettled() || (run.status === "running" && run !== this))) return false;
    const later: Effect[] = [];
    const pending = family
      .flatMap((run) => run.effects.map((effect) => ({ run, effect })))
      .filter(({ effect }) => remains(effect) && !effect.undo);
    for (const { run, effect } of pending.sort((a, b) => b.effect.created - a.effect.created || b.effect.nth - a.effect.nth)) {
      if (effect.registered || this.runner.optionsOf(effect.call).compensate_tool) {
        this.blockedByCall = run.isUndoBlocked(effect);
        if (this.blockedByCall) return !wasBlocked;
        run.startUndo(effect, later);
        return true;
      }
      later.unshift(effect);
    }
    for (const run of family.reverse()) {
      for (const effect of run.effects.filter(({ call, detached }) => !detached && call.child?.rolledBack)) {
        effect.gone = true;
        effect.stoodUntil ??= this.runner.sequence++;
      }
      const undone = run.effects.filter((effect) => isUndone(effect) && !effect.undoneBeforeRetry).map(({ call }) => call.name);
      if (!run.hasRequestedRollback()) run.rewind(undone); // otherwise the retry does it
      run.rolledBack ||= run === this || undone.length > 0;
    }
    this.rollingBack = this.hasSucceeded = false;
    for (const call of this.calls.values()) if (call.tool === ROLLBACK && isOpen(call)) call.status = "succeeded";
    return true;
  }

  /** Returns whether an automatic rollback stops before the effect's undo, because a later call stands. */
  private isUndoBlocked({ decided }: Effect): boolean {
    const line: TestRun[] = [this];
    for (let above = this.parent; above?.family().includes(this); above = above.parent) line.push(above);
    while (!line.at(-1)!.rollingBack) line.pop();
    if (line.some((run) => run.rollingBack && !run.guarded)) return false;
    return line.some((run) => run.effects.some((later) => later.decided > decided && run.blocksUndos(later)));
  }

  private blocksUndos(effect: Effect): boolean {
    const { call } = effect;
    const options = this.runner.optionsOf(call);
    if (effect.registered || options.compensate_tool || options.needs_no_undo) return false;
    const isCleanupOf = ({ call: other, registered }: Effect) =>
      (registered?.tool === call.tool && isDeepStrictEqual(registered.request, call.request)) ||
      this.runner.optionsOf(other).compensate_tool === call.tool;
    return remains(effect) && !call.tool.startsWith("holdfast.") && this.isEffect(call) && !this.effects.some(isCleanupOf);
  }

  /** Undoes a call that has succeeded after the cancellation. */
  private compensate(call: Call): void {
    const effect = this.effects.find((effect) => effect.call === call);
    if (effect && !effect.undo && !effect.registered && this.runner.optionsOf(call).on_cancel === "compensate")
      this.startUndo(effect, []);
  }

  /** With one of the `later` calls, the task may have undone the effect itself. */
  private startUndo(effect: Effect, later: Effect[]): void {
    const { call, runId, version, registered } = effect;
    const options = this.runner.optionsOf(call);
    const name = call.name + (registered && call.tool !== UNDO ? ".undo.compensate" : ".compensate");
    const undo = newCall(name, registered?.tool ?? String(options.compensate_tool), null, runId, version);
    const remote_id = remoteIdIn(call.result, options.remote_id) ?? call.remoteId;
    const original = { ...this.runner.invocation(this, call), run_id: runId, step_id: call.name, result: call.result, remote_id };
    const hasCall = call.tool !== UNDO && !undo.tool.startsWith(EVENT_PREFIX);
    if (hasCall) undoneCalls.set(undo, { ...original, result: isDeepStrictEqual(call.result, OMITTED) ? null : call.result });
    const known = Object.fromEntries(Object.entries(undoneCalls.get(undo) ?? {}).filter(([, value]) => value !== undefined));
    effect.stoodUntil = this.runner.sequence++;
    const own = later.filter(({ intent }) => (intent.tool ?? EVENT_PREFIX + intent.handler) === undo.tool);
    try {
      undo.request = registered ? fill(registered.request, known) : compensationRequest(options.compensate_request, original);
      const same = own.find((other) => isDeepStrictEqual(other.call.request, undo.request));
      if (same) {
        effect.gone = same.gone = true;
        effect.stoodUntil = same.created;
        return;
      }
      const calls = [...this.calls.values()];
      const failure = calls.findIndex((other) => other.status === "failed_final");
      const responded = failure >= 0 && own.some((other) => calls.indexOf(other.call) > failure);
      if (registered ? responded : own.length && undo.tool !== call.tool)
        throw new RangeError(`the task called ${undo.tool} itself, with another request`);
      this.runner.requestApproval(undo);
      if (undo.tool.startsWith(EVENT_PREFIX)) {
        undo.child = this.runner.create(undo.tool.slice(EVENT_PREFIX.length), undo.request, `${this.taskId}:${name}`);
        undo.status = "dispatching";
      }
    } catch (error) {
      Object.assign(undo, { status: "failed_final", result: { detail: (error as Error).message } });
    }
    this.calls.set(name, (effect.undo = undo));
  }

  /** Returns the earlier effect that answers the intent. */
  private adoptable(intent: Intent): Effect | undefined {
    for (const effect of this.effects.filter(({ call }) => call.name === intent.id && call.tool !== UNDO).reverse()) {
      if (remains(effect) && answers(effect, intent) && effect.detached === Boolean(intent.detached)) return effect;
      if (effect.call.status === "succeeded" && effect.version > 1) break; // it has replaced the lower versions
    }
    return undefined;
  }

  private namesakes(intent: Intent): Effect[] {
    return this.effects.filter(({ call, version }) => call.name === intent.id && version === (intent.effect_version ?? 1));
  }

  /** Returns the effects that have the intent's name and another request. */
  private changed(intent: Intent): Effect[] {
    return this.namesakes(intent).filter((effect) => remains(effect) && !answers(effect, intent));
  }

  private registerUndo(undo: NonNullable<Decision["undos"]>[number]): void {
    const latest = (name: string) => this.effects.filter(({ call }) => call.name === name).at(-1);
    if ("call" in undo) return void (latest(undo.call)!.registered = undo);
    this.register({ ...undo, tool: UNDO, undo });
    if (undo.after === undefined) return;
    const { created = 0, decided = 0, nth = 0 } = latest(undo.after) ?? {};
    Object.assign(latest(undo.id)!, { created, decided, nth: nth + undo.nth! });
  }

  private register(intent: Intent): Call {
    const { runner, runId } = this;
    const { id: name, effect_version: version = 1, detached = false } = intent;
    const adopted = this.adoptable(intent);
    if (adopted && intent.undo) adopted.registered = intent.undo; // new code may have added it
    if (adopted?.gone === false && intent.undo) adopted.undo = adopted.gone = undefined; // it replaces one that failed
    const call =
      this.replayed.get(name) ?? adopted?.call ?? newCall(name, toolOf(intent), intent.input ?? intent.request, runId, version);
    this.calls.set(name, call);
    for (const effect of this.effects) if (effect.call === call) effect.left = false;
    this.rollingBack ||= call.tool === ROLLBACK && call.status === "prepared";
    this.guarded = false;
    if (call.status !== "prepared" || call.tool === ROLLBACK) return call;
    const effect: Effect = { call, created: runner.sequence++, decided: this.decided, nth: 0, runId, version, detached, intent, registered: intent.undo };
    this.effects.push(effect);
    if (call.tool === UNDO) call.status = "succeeded";
    else if ((effect.held = this.hasRival(effect))) call.approval = "pending";
    else this.admit(effect);
    return call;
  }

  private isNotice(call: Call): boolean {
    return Boolean(this.runner.optionsOf(call).notice);
  }

  private isEffect(call: Call): boolean {
    return call.tool !== UNDO && this.runner.optionsOf(call).capability !== "safe_to_repeat" && !this.isNotice(call);
  }

  /** Returns whether the call or child must wait for an earlier effect. */
  private hasRival(effect: Effect): boolean {
    const { call, intent } = effect;
    if (!this.isEffect(call)) return false;
    const undone = this.effects.filter((old) => old.call.name === call.name && answers(old, intent) && isUndone(old));
    const since = Math.max(0, ...undone.map((old) => old.stoodUntil ?? 0));
    return this.changed(intent).length > 0 || this.repeatsUndo(call) || this.passesOver(intent, since);
  }

  /** Returns whether this retry, or for a call one above it, has not reached an effect that began after `since`. */
  private passesOver(intent: Intent, since: number): boolean {
    const holds = (old: Effect) => {
      const sameTarget = (other: Intent) => old.call.tool === toolOf(other) && old.intent.handler === other.handler;
      const approved = this.effects.some((one) => one.created > this.began && one.call.approval === "approved" && sameTarget(one.intent));
      return since < old.created && old.created < this.began && (sameTarget(intent) || !approved);
    };
    const isRetry = this.earlierCalls.length > 0;
    const passesChild = (old: Effect) => old.call.child && this.stands(old) && !isReached(old, this.calls) && holds(old);
    if (intent.handler && isRetry && this.effects.some(passesChild)) return true;
    if (intent.handler && !this.runner.app.tasks.get(intent.handler)?.entity) return false; // an event also waits like a call
    if (isRetry && this.unreached(this.calls).some(holds)) return true;
    return !this.task.entity && (this.parent?.passesOver(intent, since) ?? false);
  }

  /** Returns the standing calls of this task and its children that a run with these `calls` has not reached. */
  private unreached(calls = new Map<string, Call>()): Effect[] {
    const found: Effect[] = [];
    const latest = new Map<TestRun, Effect>();
    for (const old of this.effects) {
      const { child, status } = old.call;
      if (child && (!calls.size || old.created < this.began)) latest.set(child, old);
      if (this.isSingle(old) && (remains(old) || status === "unknown") && this.isEffect(old.call) && !isReached(old, calls)) found.push(old);
    }
    for (const [child, old] of latest) {
      const call = calls.get(old.call.name);
      const rejoins = call && isOpen(call) && isDeepStrictEqual(call.request, old.call.request);
      if (old.left || this.isSingle(old) || rejoins || (call && versionOf(call) > old.version)) continue;
      const below = child.unreached(call?.child === child && call.status !== "prepared" ? child.calls : undefined);
      if (below.length && old.detached) found.push(old);
      else found.push(...below);
    }
    return found;
  }

  private control(call: Call): void {
    const { type, task_id, name, payload } = call.request as { type: string; task_id: string; name: string; payload: unknown };
    const other = this.runner.runs.filter((run) => run.taskId === task_id).at(-1);
    call.status = "succeeded";
    if (other && type === "cancel") other.end("cancelled", { reason: "cancelled" });
    else if (other?.status === "running")
      other.signals.push({ signal_id: randomUUID(), name, payload, at: this.runner.now.toISOString() });
    else Object.assign(call, { status: "failed_final", result: { reason: other ? "terminal" : "missing" } });
  }

  private admit(effect: Effect): void {
    const { runner } = this;
    const { call, intent, detached } = effect;
    const changed = this.changed(intent);
    const earlier = changed.length ? undefined : this.namesakes(intent).filter((other) => other.call.child).at(-1);
    for (const old of changed) old.left = true;
    effect.held = false;
    if (call.approval === "pending") delete call.approval;
    if (call.tool === "holdfast.control") {
      this.control(call);
    } else if (!intent.handler) {
      if (!call.approval) runner.requestApproval(call);
    } else if (earlier && (this.stands(earlier) || !earlier.call.child?.task.entity)) {
      call.child = earlier.call.child;
    } else {
      const { concurrency_key: key, concurrency_limit: limit = 1 } = intent;
      call.child = runner.create(intent.handler, intent.input, `${this.taskId}:${call.name}`, intent.max_attempts);
      call.child.parent = this;
      call.child.concurrency = key === undefined ? undefined : { key, limit };
      call.child.deadlineMs = runner.nowMs + (intent.deadline_ms ?? Infinity);
      call.status = detached ? "succeeded" : "dispatching";
    }
  }

  /** Takes the child of an earlier run, or retries it, so that its effects are not repeated. */
  private rejoin(call: Call, child: TestRun): void {
    const ended = child.status === "failed" || child.status === "cancelled" || child.rolledBack;
    const changed = !isDeepStrictEqual(child.link === 1 ? child.input : child.firstInput, call.request);
    if (ended || changed) {
      if (!child.canRetry()) return;
      if (changed && child.link > 1) {
        call.status = "failed_final";
        call.result = { reason: "child_continued", detail: "the child has continued as new, so its request cannot change" };
        return;
      }
      if (changed) child.input = call.request;
      child.restart([]);
      child.deadlineMs = this.runner.nowMs + (this.effects.find((effect) => effect.call === call)?.intent.deadline_ms ?? Infinity);
    }
    call.status = this.effects.some((effect) => effect.call === call && effect.detached) ? "succeeded" : "dispatching";
  }

  private apply(decision: Decision): void {
    const unsafe = decision.intents?.find(({ tool = "", undo }) => undo && this.runner.optionsOf({ tool }).capability === "safe_to_repeat");
    if (unsafe) {
      const detail = `call "${unsafe.id}" cannot have an undo, because a safe_to_repeat tool can fail after it has acted`;
      return this.end("failed", { reason: "decision_refused", detail });
    }
    const failure = decision.failure as Divergence | undefined;
    const onDiverged = this.task.options.on_diverged ?? (failure?.code === UNUSED_WORK && "wait");
    if (failure?.reason === "replay_diverged" && onDiverged === "wait")
      this.runner.refuse("task", this.task.name, "on_diverged", ` (${failure.detail})`);
    this.journal.push({ run_id: this.runId, revision: this.journal.length + 1, entries: decision.journal ?? [] });
    if (decision.progress) this.savedProgress.set(this.runId, { ...this.savedProgress.get(this.runId), ...decision.progress });
    if (decision.checkpoint) this.state = inStoredOrder(decision.checkpoint.$state);
    for (const entry of decision.journal ?? []) {
      if (entry.type === "done" && entry.kind === "step") this.noteStep(entry.name);
      if (entry.type === "done") this.streaming.delete(entry.name);
      else if (entry.type === "attempt") this.reset(entry.name);
      if (entry.type === "attempt")
        this.runner.errors.note(`step "${this.streamName(entry.name)}" of ${this.taskId}`, parse(entry.error!), entry.requested);
    }
    for (const event of decision.events ?? []) this.events.push([event.type, event.body]);
    this.published.push(...(decision.publish ?? []).map(message));
    this.signals = this.signals.filter((signal) => !decision.consume?.includes(signal.signal_id));
    this.decided = this.runner.sequence++;
    for (const undo of decision.undos ?? []) this.registerUndo(undo);
    this.awaitedCalls = (decision.intents ?? []).map((intent) => this.register(intent));
    for (const call of (decision.cancel ?? []).map((name) => this.calls.get(name))) {
      if (call?.status === "prepared") Object.assign(call, { status: "cancelled", approval: call.approval && "withdrawn" });
      if (!call?.child || !isOpen(call)) continue;
      call.child.end("cancelled", { reason: "cancelled" });
      call.child.stopsKey = false;
    }
    for (const call of (decision.withdraw ?? []).map((name) => this.calls.get(name)))
      if (call?.approval === "pending") Object.assign(call, { status: "cancelled", approval: "withdrawn" });
    this.awaitedCalls.push(...(decision.operations ?? []).map((id) => this.calls.get(id.split("/")[2]!)!));
    this.awaitedSignals = decision.signals ?? [];
    for (const id of decision.consume ?? []) this.consumed.add(id);
    this.listen = decision.listen ?? [];
    this.matchEvents();
    const { retry_ms = RETRY_MS, retry_max_ms = RETRY_MAX_MS } = this.task.options;
    const backoffMs = Math.min(Number(retry_ms) * 2 ** this.failures, Number(retry_max_ms));
    this.wakeMs = this.runner.nowMs + (decision.retry_after_ms ?? (decision.retry ? backoffMs : 0));
    if (decision.decision === "succeed") {
      this.end("succeeded", decision.output);
    } else if (decision.decision === "continue_as_new") {
      this.continueAsNew(decision.input);
    } else if (decision.decision === "fail") {
      const requested = decision.retry_after_ms !== undefined;
      if (this.maxAttempts !== NO_LIMIT || !requested) this.failures++;
      if (this.failures >= this.maxAttempts || (!decision.retry && !requested)) this.end("failed", decision.failure);
      else this.runner.errors.note(this.streamName(this.taskId), decision.failure, requested);
    } else if (decision.wait === "any") {
      this.failures = 0;
      this.idleWakes = decision.journal?.some(({ type }) => type !== "timer") ? 0 : this.idleWakes + 1;
      this.wakeMs += this.idleWakes < MAX_IDLE_WAKES ? (decision.ms ?? Infinity) : Infinity;
    }
  }

  /** Starts the next link. The state and the stream belong to the task. */
  private continueAsNew(input: unknown): void {
    if (this.link++ === 1) this.firstInput = this.input;
    this.input = input;
    this.effects.length = this.earlierCalls.length = 0;
    this.replayed.clear();
    this.earlierLinks = this.earlierLinks.concat(this.journal.splice(0));
    for (const ofRun of [this.calls, this.settledAt, this.streaming]) ofRun.clear();
    this.runId = randomUUID();
    this.failures = this.wakeMs = this.idleWakes = 0;
  }

  private streamName(step: string): string {
    return this.link === 1 ? step : `${step}@${this.link}`;
  }

  private reset(name: string): void {
    if (this.streaming.delete(name)) this.chunks = this.chunks.filter(({ step }) => step !== this.streamName(name));
  }

  /** @internal */
  matchEvents(): void {
    for (const [expiresMs, event] of this.status === "running" ? this.runner.keptEvents : []) {
      const wanted = this.listen.includes(event.name) && !this.signals.some(({ name }) => name === event.name);
      if (wanted && this.runner.nowMs <= expiresMs && !this.consumed.has(event.signal_id)) this.signals.push(event);
    }
  }

  /** Returns what the run has recorded, as JSON values that replay() accepts. */
  history(): StepContext {
    return structuredClone({
      tenant_id: "default",
      task_id: this.taskId,
      run_id: this.runId,
      handler: this.task.name,
      epoch: 1,
      revision: this.journal.length,
      failures: this.failures,
      max_attempts: this.maxAttempts,
      now: this.runner.now.toISOString(),
      input: this.input,
      ...(this.entity && { entity: this.entity }),
      ...(this.savedProgress.has(this.runId) && { progress: this.savedProgress.get(this.runId) }),
      ...(this.kafkaRecord && this.link === 1 ? { record: this.kafkaRecord } : {}),
      ...(this.earlierCalls.length > 0 && {
        earlier: this.earlierCalls.map((calls) => ({ operations: [...calls.values()].map((call) => this.ledgerRow(call)) })),
      }),
      journal: this.journal,
      ...this.news(),
    });
  }

  private ledgerRow(call: Call): LedgerRow {
    return {
      step_id: call.name,
      status: call.status,
      result: call.result ?? null,
      unsent: false,
      settled_at: this.settledAt.get(call) ?? null,
    };
  }

  private news(): Pick<StepContext, "operations" | "signals"> & { as_of: string } {
    this.stamp();
    const operations = [...new Set([...this.settledAt.keys(), ...this.calls.values()])].map((call) => this.ledgerRow(call));
    return structuredClone({ operations, signals: this.signals, as_of: this.runner.now.toISOString() });
  }

  private stamp(): void {
    for (const call of this.calls.values())
      if (!isOpen(call) && !this.settledAt.has(call)) this.settledAt.set(call, this.runner.now.toISOString());
  }

  private async execute(): Promise<void> {
    const { runner } = this;
    if (this.deadlineMs <= runner.nowMs) {
      this.deadlineMs = Infinity; // a retry drops it
      return this.end("failed", { reason: "deadline_exceeded" });
    }
    if (this.key) this.entity ??= { state: this.key.state };
    const context = this.history();
    const run = new Execution(context, (started) => runTask(this.task, started));
    run.timeoutMs = Number(this.task.options.timeout_ms ?? run.timeoutMs);
    const messages: (Message | ["expired", { at: number }])[] = [];
    let notify: (() => void) | undefined;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const receive = (message: (typeof messages)[number]) => {
      messages.push(message);
      notify?.();
    };
    run.resume(context, (...message) => receive(parse(stringify(message))));
    const failure = { reason: "timeout", detail: "the task recorded nothing within its timeout" };
    const timeOut = () => receive(["decide", { decision: "fail", failure, retry: true }]);
    const deadline = setTimeout(timeOut, Math.min(run.timeoutMs + STALL_MS, MAX_TIMER_MS));
    this.executing = true;
    for (const name of this.streaming) this.reset(name);
    try {
      while (this.status === "running") {
        if (!messages.length) await new Promise<void>((resolve) => (notify = resolve));
        const [verb, body] = messages.shift()!;
        if (verb === "timer") {
          // Time passes at its real speed while a step executes.
          clearTimeout(timer);
          timer = setTimeout(() => receive(["expired", body]), Math.min(body.at - runner.nowMs, MAX_TIMER_MS));
        } else if (verb === "chunk") {
          this.streaming.add(body.step);
          this.chunks.push({ step: this.streamName(body.step), data: parse(body.data) });
        } else if (verb === "expired") {
          runner.nowMs = Math.max(runner.nowMs, body.at);
          await runner.progress();
          run.deliver(this.news());
        } else {
          if (runner.crashes()) return;
          this.apply(body);
          if (verb === "decide" || this.status !== "running" || runner.crashes()) return;
          if (body.listen) run.deliver(this.news());
          run.saved(false);
          deadline.refresh();
          if (!body.intents && !body.withdraw && !body.cancel) continue;
          await runner.progress();
          run.deliver(this.news());
        }
      }
    } finally {
      this.executing = false;
      clearTimeout(timer);
      clearTimeout(deadline);
      run.close();
      this.wakeMs = Math.min(this.wakeMs, this.deadlineMs);
      // Neither an undo nor the code after ctx.cancel() may overtake a step that is still executing.
      if (run.lingering.any && (run.cancelled.length || this.effects.some((effect) => effect.registered))) {
        await new Promise<void>((resolve) => ((timer = setTimeout(resolve, STOP_MS)), run.lingering.whenOver(resolve)));
        clearTimeout(timer);
      }
    }
  }

  /** @internal Does what is possible without time passing. Returns whether there was anything. */
  async progress(): Promise<boolean> {
    const statuses = () => [this.status, ...[...this.calls.values()].map((call) => call.status)];
    const before = statuses();
    const held = this.effects.filter(({ held, call }) => held && call.status === "prepared");
    const released = held.filter((effect) => effect.call.approval === "approved" || !this.hasRival(effect));
    for (const effect of released) this.admit(effect);
    for (const call of this.calls.values()) {
      if (call.tool === ROLLBACK) continue;
      if (call.status === "prepared" && call.child) this.rejoin(call, call.child);
      if (call.approval === "pending" && this.runner.approvalEnds.get(call)! <= this.runner.nowMs)
        refuse(call, "expired", "approval_timeout", "the call was not approved in time");
      if (call.status === "prepared" && call.approval !== "pending" && !call.child) await this.runner.dispatch(this, call);
      if (isDeepStrictEqual(call.result, OMITTED)) {
        const detail = `call ${call.name} succeeded, but its result is too large or too deeply nested`;
        this.end("failed", { reason: "result_too_large", detail });
      }
      if (call.status === "unknown" && (await this.runner.lookUp(this, call)) && this.status === "cancelled")
        this.compensate(call);
      if (call.child && call.status === "dispatching" && !call.child.stopsKey && call.child.hasResult()) {
        call.status = call.child.status === "succeeded" ? "succeeded" : "failed_final";
        call.result = call.child.outcome;
      }
    }
    this.stamp();
    const due =
      this.wakeMs <= this.runner.nowMs ||
      !this.awaitedCalls.every(isOpen) ||
      this.signals.some((signal) => this.awaitedSignals.includes(signal.name));
    if (this.rollingBack && this.advanceRollback()) return true;
    const changed = released.length > 0 || !isDeepStrictEqual(before, statuses());
    if (this.status !== "running" || this.executing || !due || this.runner.isQueued(this)) return changed;
    await this.execute();
    return true;
  }
}

/** Executes an app's tasks. Every method resolves once all runs have ended or are waiting. */
export class Runner {
  /** @internal */
  errors = new Errors();
  /** @internal The error of each call's last attempt. */
  readonly callErrors = new Map<Call, string>();
  crashed = false;
  /** @internal */
  nowMs = Date.now();
  /** @internal When each expires, and the signal that it becomes. */
  readonly keptEvents: [expiresMs: number, event: Signal][] = [];
  /** @internal When each approval times out. */
  readonly approvalEnds = new Map<Call, number>();
  /** @internal */
  sequence = 0;
  private points = 0;
  private settled: Promise<void> = Promise.resolve();
  /** @internal */
  readonly runs: TestRun[] = [];
  private readonly keys = new Map<string, KeyQueue>();
  private readonly unknown = new Map<string, boolean>();
  /** The next lookup of each unknown call, and how many may follow before a run counts as blocked. */
  private readonly due = new Map<Call, { atMs: number; left: number }>();

  constructor(
    readonly app: App<boolean>,
    private readonly options: RunnerOptions = {},
  ) {}

  get now(): Date {
    return new Date(this.nowMs);
  }

  start<In, Out, Preserve extends boolean = boolean>(
    task: Task<In, Out, Preserve> & Known<Out>,
    input?: NoInfer<In>,
    options?: { taskId?: string; maxAttempts?: number; record?: Partial<KafkaRecord> },
  ): Promise<TestRun<Json<Out, Preserve>>>;
  start<In, Out>(
    task: Task<In, Out> | string,
    input?: NoInfer<In>,
    options?: { taskId?: string; maxAttempts?: number; record?: Partial<KafkaRecord> },
  ): Promise<TestRun<Out>>;
  async start<In, Out>(
    task: Task<In, Out> | string,
    input?: NoInfer<In>,
    options: { taskId?: string; maxAttempts?: number; record?: Partial<KafkaRecord> } = {},
  ): Promise<TestRun<Out>> {
    const run = this.create<Out>(
      typeof task === "string" ? task : task.name,
      input,
      options.taskId,
      options.maxAttempts,
      options.record && wireRecord(options.record),
    );
    await this.settle();
    return run;
  }

  /** Returns the state of a key, or the initial state if it has none. */
  entityState<State>(entity: Task<never, State>, key: EntityKey): State {
    return readState(entity, this.keyQueue(entity, key).state) as State;
  }

  /** Sets the state that the key's next event receives. */
  setEntityState<State>(entity: Task<never, State>, key: EntityKey, state: NoInfer<State>): void {
    this.keyQueue(entity, key).state = encodeState(entity, state);
  }

  /** @internal */
  keyQueue({ name }: Task, key: EntityKey): KeyQueue {
    const id = `${name}/${keyText(key)}`;
    if (!this.keys.has(id)) this.keys.set(id, { events: [] });
    return this.keys.get(id)!;
  }

  /** Lets time pass. */
  async advance(duration: Duration): Promise<void> {
    const end = this.nowMs + milliseconds(duration);
    this.renewLookups();
    while (await this.skip(end + 1));
    this.nowMs = Math.max(this.nowMs, end);
  }

  /** Delivers an event to the runs that wait for its name and key, now or within `keep`, as a source would. */
  async sendEvent(
    name: string,
    key: EventKey,
    payload?: unknown,
    options: { keep?: Duration; record?: Partial<KafkaRecord> } = {},
  ): Promise<void> {
    const event = { signal_id: randomUUID(), name: signalName(name, key), at: this.now.toISOString() };
    const expiresMs = this.nowMs + milliseconds(options.keep ?? "24h");
    const record = options.record && { kafka_record: wireRecord(options.record) };
    this.keptEvents.push([expiresMs, { ...event, ...record, payload: plain("the payload", payload) }]);
    for (const run of this.runs) run.matchEvents();
    await this.settle();
  }

  /** Loses the response of the next call with this name, or with `executed: false` its request. */
  injectUnknown(name: string, { executed = true } = {}): void {
    this.unknown.set(operationName("a call name", name), executed);
  }

  /** @internal */
  create<Out>(name: string, input: unknown, taskId = `task-${this.runs.length + 1}`, maxAttempts?: number, record?: WireRecord): TestRun<Out> {
    const task = this.app.tasks.get(name);
    if (!task) throw new RangeError(`the app has no task "${name}"`);
    const queueing = queueingOption(task.options, () => this.runs.filter((run) => run.task === task).map((run) => run.status));
    if (queueing) this.refuse("task", name, queueing, " (it matters because the task has an earlier run)");
    maxAttempts ??= Number(task.options.max_attempts ?? NO_LIMIT);
    const run = new TestRun<Out>(this, task, plainInput(task, input), taskId, maxAttempts);
    run.kafkaRecord = record;
    if (task.entity) run.joinKey();
    this.runs.push(run);
    return run;
  }

  /** @internal Returns whether earlier runs hold its entity's key or its concurrency key. */
  isQueued(queued: TestRun): boolean {
    const { concurrency, began } = queued;
    if (queued.ahead()) return true;
    if (!concurrency) return false;
    const earlier = this.runs.filter((run) => run.concurrency?.key === concurrency.key && run.began < began);
    return earlier.filter((run) => run.status === "running" || run.isSendingUndos()).length >= concurrency.limit;
  }

  /** @internal */
  optionsOf({ tool }: Pick<Call, "tool">): Record<string, unknown> {
    return this.app.tools.get(tool)?.options ?? {};
  }

  /** @internal */
  refuse(kind: Kind, name: string, option: string, context = ""): void {
    if (this.options.ignoreOptions?.includes(option)) return;
    const advice = `test it on a pod, or pass ignoreOptions: ["${option}"]${context}`;
    throw new NotModelled(`the test runner does not model the option ${option} of ${kind} "${name}"; ${advice}`);
  }

  /** @internal */
  requestApproval(call: Call): void {
    const options = this.app.tools.get(call.tool)?.options;
    if (options?.approval !== "required" && !this.options.requireApproval?.includes(call.tool)) return;
    call.approval = "pending";
    this.approvalEnds.set(call, this.nowMs + (Number(options?.approval_timeout_ms) || Infinity));
  }

  /** @internal */
  crashes(): boolean {
    const crashes = this.points++ === this.options.crashAt;
    this.crashed ||= crashes;
    return crashes;
  }

  /** @internal */
  beginWait(): void {
    this.renewLookups();
    this.errors = new Errors();
  }

  /** @internal */
  wait(): Promise<boolean> {
    if (this.errors.lasting) throw new Blocked(this.errors.lasting);
    return this.skip(Infinity);
  }

  /** @internal */
  async skip(beforeMs: number): Promise<boolean> {
    const wakeMs = Math.min(
      ...this.runs.filter((run) => run.status === "running" && !this.isQueued(run)).map((run) => run.wakeMs),
      ...[...this.approvalEnds].filter(([call]) => call.approval === "pending").map(([, atMs]) => atMs),
      ...[...this.due].filter(([call, { left }]) => call.status === "unknown" && left > 0).map(([, { atMs }]) => atMs),
    );
    if (wakeMs >= beforeMs) return false;
    this.nowMs = Math.max(this.nowMs, wakeMs);
    await this.settle();
    return true;
  }

  /** @internal Concurrent callers take turns, so that no run executes twice at once. */
  settle(): Promise<void> {
    return (this.settled = this.settled.then(() => this.progress()));
  }

  /** @internal */
  async progress(): Promise<void> {
    for (let progressed = true; progressed;) {
      progressed = false;
      for (const run of this.runs) progressed = (await run.progress()) || progressed;
    }
  }

  /** @internal The test may have changed what a lookup finds. */
  renewLookups(): void {
    for (const next of this.due.values()) next.left = MAX_IDLE_WAKES;
  }

  private lookupOf({ tool }: Call): Tool["lookup"] {
    return this.options.lookups?.[tool] ?? (this.options.tools?.[tool] ? undefined : this.app.tools.get(tool)?.lookup);
  }

  /** @internal */
  invocation(owner: TestRun, call: Call) {
    const { tool, key, remoteId } = call;
    const identity = { tenant_id: "default", task_id: owner.taskId, run_id: owner.runId, operation_id: key, key };
    const request = withSortedKeys(call.request); // as the pod sends it
    const undone = structuredClone(undoneCalls.get(call));
    return { ...identity, tool, request, undone, remote_id: remoteId, attempt: call.executions, start_before_ms: Infinity };
  }

  private scheduleLookup(call: Call, reply?: unknown): void {
    const { remote_id, retry_after_ms = 0 } = (reply ?? {}) as { remote_id?: string; retry_after_ms?: number };
    call.remoteId = remote_id ?? call.remoteId;
    const delayMs = Math.max(retry_after_ms, Math.min(LOOKUP_MS * 2 ** call.lookups, LOOKUP_MAX_MS));
    const left = (this.due.get(call)?.left ?? MAX_IDLE_WAKES) - 1;
    if (this.lookupOf(call)) this.due.set(call, { atMs: this.nowMs + delayMs, left });
    else if (this.optionsOf(call).query_url) this.refuse("tool", call.tool, "query_url");
  }

  /** @internal Calls the lookup function if it is due. Returns whether it found a result. */
  async lookUp(owner: TestRun, call: Call): Promise<boolean> {
    if ((this.due.get(call)?.atMs ?? Infinity) > this.nowMs) return false;
    const declared = { options: {}, run: () => null, ...this.app.tools.get(call.tool), name: call.tool };
    call.lookups++;
    const [verb, body] = await runLookup({ ...declared, lookup: this.lookupOf(call) }, this.invocation(owner, call));
    if (verb === "found" || verb === "rejected") {
      call.status = verb === "found" ? "succeeded" : "failed_final";
      call.result = body;
    } else {
      if (verb === "absent" && this.optionsOf(call).absent_is_final_after_ms)
        this.refuse("tool", call.tool, "absent_is_final_after_ms");
      this.scheduleLookup(call, verb === "accepted" ? body : undefined);
    }
    return verb === "found";
  }

  /** @internal */
  async dispatch(owner: TestRun, call: Call): Promise<void> {
    const declared = this.app.tools.get(call.tool);
    const run = this.options.tools?.[call.tool] ?? declared?.run;
    if (!run) throw new RangeError(`the app has no tool "${call.tool}"; supply it in the runner's "tools" option`);
    const options = declared?.options ?? {};
    const repeatable = options.capability === "idempotency_key" || options.capability === "safe_to_repeat";
    let inDoubt = false;
    call.status = "unknown";
    const most = Number(transactional.get(run)?.maxAttempts ?? options.max_attempts) || owner.maxAttempts;
    for (let attempt = 1; attempt < MAX_SENDS + (transactional.has(run) && most !== NO_LIMIT ? most : 1); attempt++) {
      const executed = this.unknown.get(call.name);
      this.unknown.delete(call.name);
      if (executed !== false) call.executions++;
      const invocation = { ...this.invocation(owner, call), attempt, max_attempts: most };
      const [verb, body] =
        executed === false ? ["unknown"] : await runTool({ ...declared, name: call.tool, options, run }, invocation);
      if (body && (verb === "unknown" || verb === "not_sent")) this.callErrors.set(call, ` after ${(body as { detail: string }).detail}`);
      if (body === OMITTED || Buffer.byteLength(stringify(body ?? null)) > Number(options.max_response_bytes ?? RESPONSE_BYTES)) {
        if (options.capability === "safe_to_repeat")
          Object.assign(call, { status: "failed_final", result: { error: "response_too_large", attempts: attempt } });
        else if (verb === "succeeded") Object.assign(call, { status: verb, result: OMITTED });
        break;
      }
      if (verb === "accepted" && !executed) return this.scheduleLookup(call, body);
      if (executed || verb === "unknown" || (repeatable && this.crashes())) {
        inDoubt = options.capability !== "safe_to_repeat";
        if (!inDoubt && attempt >= most && !call.name.endsWith(SENT_UNDO)) {
          call.status = "failed_final";
          call.result = { error: "attempts_exhausted", attempts: attempt };
          return;
        }
        if (!repeatable) break;
        if (!this.lookupOf(call)) continue;
        this.due.set(call, { atMs: this.nowMs, left: MAX_IDLE_WAKES }); // a lookup precedes each repeat
        await this.lookUp(owner, call);
        if (call.status !== "unknown") return;
      } else if (verb !== "not_sent") {
        if (verb === "succeeded" || !inDoubt || (verb === "rejected_again" && options.replays_errors)) {
          call.status = verb === "succeeded" ? "succeeded" : "failed_final";
          call.result = body;
        }
        break;
      }
    }
    if (call.status === "unknown") this.scheduleLookup(call);
  }
}

/**
 * Yields a runner for each point at which the loop's body can crash, and last one that does not crash.
 * The points are before and after each commit, and after each execution of a tool that may be resent.
 */
export function* eachCrash(app: App<boolean>, options: Omit<RunnerOptions, "crashAt"> = {}): Generator<Runner> {
  for (let crashAt = 0; ; crashAt++) {
    const runner = new Runner(app, { ...options, crashAt });
    yield runner;
    if (!runner.crashed) return;
  }
}

/**
 * Checks that the app can continue a recorded run, without executing a step or tool. Throws Diverged.
 * `history` comes from run.history(), or is the path of a JSON file such as `holdfast replay` exports.
 */
export async function replay(app: App<boolean>, history: History | string | URL): Promise<void> {
  const loaded =
    typeof history === "string" || history instanceof URL
      ? parse(new TextDecoder().decode(await readFile(history)))
      : history;
  const context = Object(loaded?.context ?? loaded);
  const missing = ["handler", "input", "run_id", "task_id", "tenant_id"].filter((key) => !(key in context));
  if (missing.length) throw new TypeError(`this is not the history of a run: it lacks ${missing.join(", ")}`);
  const failure = await check(app, context);
  if (failure) throw new Diverged(context.task_id, failure);
}
