import { createHash, randomUUID } from "node:crypto";
import type { Action, Handle } from "./run/action.js";
import type { Task, Tool } from "./app.js";
import { ContinueAsNew } from "./run/continuation.js";
import { Fail } from "./errors.js";
import { type EventKey, signalName } from "./run/event-waits.js";
import { around, stepMiddleware } from "./hooks.js";
import { digest, type MessageHeaders, publication, PUBLISH } from "./run/publish.js";
import { type Json, type Known, withIntegers } from "./values/json.js";
import { encodeLive, plainState, REPLY, type Request as SignalRequest } from "./run/live.js";
import { maxAttempts } from "./run/attempts.js";
import { race } from "./run/race.js";
import { type KafkaRecord, kafkaRecord, type WireRecord } from "./records.js";
import type { Run } from "./run/replay.js";
import { operationName, Request } from "./tools/requests.js";
import { insideStep, scope } from "./run/scope.js";
import type { Retry } from "./run/steps.js";
import { namedReceiver, receiverOf, revive } from "./values/type-changes.js";
import { checkUndo, rollBack, type Undo } from "./tools/undo.js";
import { type Duration, identifier, milliseconds, optionalMs, plain, plainEvent, plainObject, snakeCase } from "./values/values.js";

const MAX_EFFECT_VERSION = 1_000_000;
const CONTROL = "holdfast.control";

export interface StepOptions {
  retry?: Retry;
  /** For each attempt. It overrides the task's timeout. */
  timeout?: Duration;
  /** Is sent if the run fails, is cancelled or rolls back. */
  undo?: Undo;
}

export interface CallOptions {
  /** A higher version lets a retried task send a changed request under the same name. Default 1. */
  effectVersion?: number;
  /** Is sent if the call has succeeded and the run fails, is cancelled or rolls back. */
  undo?: Undo;
}

export interface ChildOptions extends Omit<CallOptions, "undo"> {
  /** Only for an event to an entity. A rollback sends it if the event was applied. */
  undo?: Undo;
  priority?: number;
  maxAttempts?: number;
  concurrencyKey?: string;
  /** Added to those of the parent. */
  labels?: Record<string, string>;
  /** The child fails if it has not ended this long after it was created. */
  deadline?: Duration;
}

type Outcome<T> = Awaited<T extends () => infer R ? R : T>;
type Winner<T> = { [K in keyof T]: { key: K; value: Outcome<T[K]> } }[keyof T];

function intentOptions(options: CallOptions): Record<string, unknown> {
  const version = options.effectVersion ?? 1;
  if (!Number.isInteger(version) || version < 1 || version > MAX_EFFECT_VERSION)
    throw new RangeError(`effectVersion must be an integer from 1 to ${MAX_EFFECT_VERSION}, not ${version}`);
  checkUndo(options.undo);
  return snakeCase(options);
}

/** The first argument of a task function. Each operation starts when it is called, not when it is awaited. */
export class Context<Preserve extends boolean = boolean> {
  readonly tenantId: string;
  readonly taskId: string;
  /** Changes when the task is retried, so keep it out of tool requests. */
  readonly runId: string;
  readonly traceparent?: string;
  /** The Kafka record whose value is the input. Undefined unless a source started the run. */
  readonly record?: KafkaRecord;
  /** In a batch task, the `record` of each input, in the same order. */
  readonly records: (KafkaRecord | undefined)[] = [];

  constructor(private readonly run: Run) {
    this.tenantId = run.context.tenant_id;
    this.taskId = run.context.task_id;
    this.runId = run.context.run_id;
    this.traceparent = run.context.traceparent;
    this.record = run.context.record && kafkaRecord(run.context.record);
  }

  /** 1, plus the attempts of the calling step or task function that have failed in a row. It differs on replay, so it must not decide what to start. */
  get attempt(): number {
    return scope.getStore()?.attempt?.number ?? (this.run.context.failures ?? 0) + 1;
  }

  /** True if the step or run fails for good when this attempt fails. Like `attempt`, it differs on replay. */
  get isLastAttempt(): boolean {
    return scope.getStore()?.attempt?.isLast ?? this.attempt >= maxAttempts(this.run);
  }

  /** True once the worker's grace period has begun. Save the progress, and throw `new RetryAfter(0)` to move on. */
  get shuttingDown(): boolean {
    return this.run.shuttingDown;
  }

  /** Returns what the calling step or plain job last saved, in any of its attempts. */
  progress<T = unknown>(): T | undefined {
    return revive(this.run.progress.get(this.run.progressKey())) as T | undefined;
  }

  /**
   * Replaces the progress of the calling step or plain job, and restarts its timeout. Resolves once the value is durable, and rejects
   * with an AbortError if the attempt has ended. Throws a TypeError if it has no JSON form, and a RangeError above 250,000 bytes.
   */
  saveProgress(value: unknown): Promise<void> {
    const receiver = { what: `the progress of ${this.run.task?.name}`, preserve: preserves(this.run) };
    const saved = this.run.saveProgress(this.run.progressKey(), encodeLive("the progress", value, false, receiver));
    saved.catch(() => undefined); // a caller that only reports progress need not wait
    return saved;
  }

  /** The time for which a schedule started the task; after `schedule run`, that command's. Otherwise undefined. */
  get scheduledAt(): Date | undefined {
    // The ID of a manual firing ends with a version 7 UUID, which begins with the time.
    const [, time, uuid] = /^schedule:.+:(?:(\d{8}T\d{6}Z)$|manual-([0-9a-f]{8}-[0-9a-f]{4})-7)/.exec(this.taskId) ?? [];
    if (time) return new Date(time.replace(/(....)(..)(..T..)(..)/, "$1-$2-$3:$4:"));
    return uuid ? new Date(Math.floor(parseInt(uuid.replace("-", ""), 16) / 1000) * 1000) : undefined;
  }

  /** True while recorded work is being replayed. Use it only to suppress repeated log lines. */
  get replaying(): boolean {
    return this.run.journal.replaying;
  }

  /**
   * Runs a function and records its result. It can run again if a crash comes before the record.
   * `signal` aborts on a timeout or cancellation. Throws StepFailed.
   */
  step<T>(
    name: string & Known<Awaited<T>>,
    execute: (signal: AbortSignal) => T,
    options?: StepOptions,
  ): Handle<Json<Awaited<T>, Preserve>>;
  step<T>(name: string, execute: (signal: AbortSignal) => T, options?: StepOptions): Handle<Awaited<T>>;
  step(name: string, execute: (signal: AbortSignal) => unknown, options: StepOptions = {}): Handle<unknown> {
    if (typeof name !== "string" || typeof execute !== "function")
      throw new TypeError('a step takes a name and a function, as in ctx.step("load", () => load(id))');
    if (/[\0\p{Surrogate}]/u.test(name))
      throw new RangeError(`step name ${JSON.stringify(name)} contains a character that cannot be stored`);
    const { retry = {} } = options;
    for (const delay of [retry.delay, retry.maxDelay]) optionalMs(delay ?? undefined); // throws here, not after a failure
    const ms = optionalMs(options.timeout);
    checkUndo(options.undo);
    const wrapped = (signal: AbortSignal) =>
      around(stepMiddleware.get(this), { kind: "step", name }, this, () => execute(signal));
    return this.run.begin(() => this.run.addStep(name, wrapped, retry, ms, options.undo), this.step);
  }

  /**
   * Causes a side effect through the ledger. Waits while the outcome is unknown. Throws CallFailed.
   * `tool` comes from app.tool() or names a configured tool. `name` must be unique within the run.
   */
  call<In, Out, P extends boolean = Preserve>(
    name: string & Known<Out>,
    tool: Tool<In, Out, P>,
    request: NoInfer<In>,
    options?: CallOptions,
  ): Handle<Json<Out, P>>;
  call<In, Out>(name: string, tool: Tool<In, Out>, request: NoInfer<In>, options?: CallOptions): Handle<Out>;
  call<Out, P extends boolean = Preserve>(name: string & Known<Out>, tool: Tool<void, Out, P>): Handle<Json<Out, P>>;
  call<Out = unknown>(
    name: string,
    tool: Tool<void, Out> | string,
    request?: unknown,
    options?: CallOptions,
  ): Handle<Out>;
  call(name: string, tool: { name: string } | string, request: unknown = {}, options: CallOptions = {}): Handle<unknown> {
    if (typeof tool === "function")
      throw new TypeError(`call "${name}" needs the result of app.tool(), or the name of a configured tool`);
    const id = operationName("a call name", name);
    const copy = plain(`the request of "${name}"`, request, false, receiverOf("request", tool, preserves(this.run)));
    const value = typeof tool === "string" ? { tool, request: withIntegers(copy) } : { tool: tool.name, request: copy };
    const checked = intentOptions(options);
    const declared = typeof tool === "string" ? this.run.task?.tools?.get(tool) : (tool as Partial<Tool>);
    const notice = declared?.options?.notice === true;
    const start = () => Object.assign(this.run.addCall("call", id, new Request(value, { request }), checked), { notice });
    return this.run.begin(start, this.call);
  }

  /** Runs another task exactly once. It is cancelled if this run fails or is cancelled. Throws ChildFailed. */
  child<In, Out, P extends boolean = Preserve>(
    name: string & Known<Out>,
    task: Task<In, Out, P> | string,
    input?: NoInfer<In>,
    options?: ChildOptions,
  ): Handle<Json<Out, P>>;
  child<In, Out>(name: string, task: Task<In, Out> | string, input?: NoInfer<In>, options?: ChildOptions): Handle<Out>;
  child(name: string, task: Task | string, input?: unknown, options: ChildOptions = {}): Handle<unknown> {
    const request = {
      handler: typeof task === "string" ? task : task.name,
      input: plainObject(`the input of "${name}"`, input, receiverOf("input", task, preserves(this.run))),
    };
    if (options.undo && ("detached" in options || (typeof task !== "string" && !task.entity)))
      throw new TypeError(`"${name}" cannot have an undo; only ctx.child() with an entity takes one`);
    const id = operationName("a child name", name);
    const { deadline, ...rest } = options;
    const checked = { ...intentOptions(rest), ...(deadline !== undefined && { deadline_ms: milliseconds(deadline) }) };
    return this.run.begin(() => this.run.addCall("child", id, new Request(request, { input }), checked), this.child);
  }

  /** Starts a task that outlives this run. The handle completes once the task exists. */
  spawn<In>(
    name: string,
    task: Task<In, unknown> | string,
    input?: NoInfer<In>,
    options: ChildOptions = {},
  ): Handle<unknown> {
    const detached = { ...options, detached: true };
    return this.child(name, task, input, detached);
  }

  /**
   * Undoes what the task has done so far, newest first, and waits until that is complete. It first waits for unfinished
   * calls, children and steps with an undo. Until it returns, other branches cannot start such work. If an undo fails,
   * it waits for an operator's decision.
   */
  rollback(): Promise<void> {
    return rollBack(this.run);
  }

  /**
   * Cancels steps and children, and waits until they have stopped.
   * Each handle then throws a failure with the reason "cancelled", unless its work had finished.
   */
  cancel(...work: Handle<unknown>[]): Promise<void> {
    return this.run.cancelWork(work);
  }

  /** Sends a signal to another task of the tenant, once. `name` is that of the call. Throws CallFailed if the task does not exist or has ended. */
  signalTask(name: string, taskId: string, signal: string, payload: unknown = null): Handle<unknown> {
    return this.call(name, CONTROL, { type: "signal", task_id: taskId, name: identifier("signal name", signal), payload });
  }

  /** Cancels another task of the tenant, without waiting for its code. Throws CallFailed if it does not exist. */
  cancelTask(name: string, taskId: string): Handle<unknown> {
    return this.call(name, CONTROL, { type: "cancel", task_id: taskId });
  }

  /** Waits for a duration, or until a time, without occupying a worker. */
  sleep(time: Duration | Date): Handle<void> {
    const until = time instanceof Date ? milliseconds(time.getTime()) : this.run.nowMs() + milliseconds(time);
    return this.run.begin(() => this.run.addWait(until), this.sleep);
  }

  /** Waits for the next signal of this name, which may have arrived already, and returns its payload. Throws SignalTimeout. */
  signal<T = unknown>(name: string & Known<T>, options?: { timeout?: Duration }): Handle<Json<T, Preserve>>;
  signal<T = unknown>(name: string, options?: { timeout?: Duration }): Handle<T>;
  signal(name: string, options: { timeout?: Duration } = {}): Handle<unknown> {
    const ms = optionalMs(options.timeout);
    identifier("signal name", name);
    return this.run.begin(() => this.run.addWait(ms === undefined ? null : this.run.nowMs() + ms, name), this.signal);
  }

  /**
   * Waits for a signal as signal() does, and returns it with its Kafka record and a means to reply.
   * With `key`, waits for a keyed event as event() does.
   */
  request<T = unknown>(name: string, options: { key?: EventKey; timeout?: Duration } = {}): Handle<SignalRequest<T>> {
    const ms = optionalMs(options.timeout);
    identifier("signal name", name);
    const signal = options.key === undefined ? name : signalName(name, options.key);
    const asRequest = (payload: unknown, signalId: string, record?: WireRecord): SignalRequest<unknown> => ({
      payload,
      ...(record && { record: kafkaRecord(record) }),
      reply: (value) => {
        const receiver = namedReceiver(`a reply of ${this.run.context.handler}`, preserves(this.run));
        const text = encodeLive("the reply", value, true, receiver);
        this.run.start(this.run.create("value", REPLY + signalId), text);
      },
    });
    const start = () => this.run.addWait<SignalRequest<T>>(ms === undefined ? null : this.run.nowMs() + ms, signal, asRequest);
    return this.run.begin(start, this.request);
  }

  /**
   * Shows clients and operators what the run is doing. The value is committed before the next step starts.
   * Throws a TypeError if it has no JSON form, and a RangeError above 250,000 bytes.
   */
  setState(value: unknown): void {
    this.run.setState(plainState(value));
  }

  /** Waits for a source's next event with this name and key, which may have arrived already. Throws SignalTimeout. */
  event<T = unknown>(name: string, key: EventKey, options: { timeout?: Duration } = {}): Handle<T> {
    const ms = optionalMs(options.timeout);
    const signal = signalName(name, key);
    return this.run.begin(() => this.run.addWait(ms === undefined ? null : this.run.nowMs() + ms, signal), this.event);
  }

  /** Publishes an event on the results topic, once. */
  emit(type: string, data?: object): void {
    if (/^(run|operation|submission)\./i.test(identifier("event type", type)))
      throw new RangeError(`event type "${type}" is reserved`);
    const events = [{ type, body: plainEvent(type, data) }];
    this.run.start(this.run.create("event", `$event:${type}`), null, { events });
  }

  /**
   * Publishes a message to a topic of `publish.topics`, exactly once. `value` is sent as it is if it is a Uint8Array,
   * as a tombstone if it is null, and otherwise as JSON. Key, value and headers may have 450,000 bytes together.
   * Throws a RangeError or TypeError before anything is recorded.
   */
  publish(topic: string, key: string | Uint8Array | null, value: unknown, headers: MessageHeaders = {}): void {
    const item = publication(topic, key, value, headers);
    const [action, id] = [this.run.create("event", PUBLISH + topic), digest(item)];
    if (this.run.journal.publishedEarlier(id)) this.run.start(action, null);
    else this.run.start(action, id, { publish: [item] });
  }

  /**
   * Ends this run like a return, and starts the task again with `input` and an empty history. The task keeps its ID,
   * waiting signals, state and stream. Throws ContinueAsNew, so `finally` blocks run; do not call it inside `try` with `catch`.
   */
  continueAsNew(input?: object): never {
    if (insideStep()) throw new Fail("continueAsNew() cannot be used inside a step", { reason: "invalid_use" });
    this.run.continuing = true;
    throw new ContinueAsNew(input);
  }

  /** Returns the database's current time, recorded for replay. */
  now(): Date {
    return new Date(this.run.start(this.run.create("value", "$now"), this.run.nowMs()));
  }

  /** Returns a random UUID, recorded for replay. */
  uuid(): string {
    const action = this.run.create("value", "$uuid");
    const bytes = createHash("sha256").update((this.run.context.seed ?? randomUUID()) + action.name).digest();
    bytes[6] = (bytes.readUInt8(6) & 0x0f) | 0x40;
    bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80;
    return this.run.start(action, bytes.toString("hex", 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"));
  }

  /** Returns false in runs that passed this point before the check was added, otherwise true. */
  patched(change: string): boolean {
    return this.run.patched(change);
  }

  /** Waits until every handle or promise has finished, then returns the results or throws the first failure. */
  async all<T extends readonly unknown[] | []>(work: T): Promise<{ -readonly [K in keyof T]: Awaited<T[K]> }> {
    const failures: unknown[] = [];
    const unhandled: Action[] = [];
    const note = (error: unknown) => {
      failures.push(error);
      const cause = this.run.causeOf(error);
      if (cause?.position === this.run.actions.size) unhandled.push(cause);
    };
    await Promise.all(work.map((branch) => Promise.resolve(branch).catch(note)));
    // What other branches did meanwhile was no response to the failure.
    for (const action of unhandled) action.position = this.run.actions.size;
    if (failures.length) throw failures[0];
    return Promise.all(work);
  }

  /**
   * Returns the key and result of the first to finish. A branch is a handle, a promise, or a function to call.
   * A losing branch starts nothing more and consumes no signal. Calls that it has already started continue.
   */
  race<T extends Record<string, PromiseLike<unknown> | (() => unknown)>>(work: T): Promise<Winner<T>> {
    return race(this.run, work) as Promise<Winner<T>>;
  }
}

function preserves(run: Run): boolean {
  return run.task?.preserveTypes ?? false;
}
