import { randomUUID } from "node:crypto";
import type { Task, Tool } from "./app.js";
import { around, stepMiddleware } from "./hooks.js";
import type { Json } from "./json.js";
import { Action, type Handle, type Retry, type Run } from "./replay.js";
import {
  type Duration,
  identifier,
  MAX_TIMER_MS,
  milliseconds,
  optionalMs,
  plain,
  plainObject,
  snakeCase,
} from "./values.js";

export interface StepOptions {
  retry?: Retry;
  /** For each attempt. */
  timeout?: Duration;
}

export interface ChildOptions {
  priority?: number;
  maxAttempts?: number;
  concurrencyKey?: string;
}

type Winner<T> = { [K in keyof T]: { key: K; value: Awaited<T[K]> } }[keyof T];

async function withTimeout(
  execute: (signal: AbortSignal) => unknown,
  stopped: AbortSignal,
  ms: number,
): Promise<unknown> {
  const controller = new AbortController();
  const aborted = new Promise((_, reject) => (controller.signal.onabort = () => reject(controller.signal.reason)));
  const timer = setTimeout(
    () => controller.abort(new DOMException(`no result within ${ms} ms`, "TimeoutError")),
    Math.min(ms, MAX_TIMER_MS),
  );
  stopped.onabort = () => controller.abort();
  try {
    return await Promise.race([aborted, execute(controller.signal)]);
  } finally {
    clearTimeout(timer);
  }
}

/** The first argument of a task function. Each operation starts when it is called, not when it is awaited. */
export class Context {
  readonly tenantId: string;
  readonly taskId: string;
  /** Changes when the task is retried, so keep it out of tool requests. */
  readonly runId: string;
  readonly traceparent?: string;

  constructor(private readonly run: Run) {
    this.tenantId = run.context.tenant_id;
    this.taskId = run.context.task_id;
    this.runId = run.context.run_id;
    this.traceparent = run.context.traceparent;
  }

  /** True while recorded work is being replayed. Use it only to suppress repeated log lines. */
  get replaying(): boolean {
    return this.run.journal.replaying;
  }

  /**
   * Runs a function and records its result. It can run again if a crash comes before the record.
   * `signal` aborts on a timeout or cancellation. Throws StepFailed.
   */
  step<T>(name: string, execute: (signal: AbortSignal) => T, options: StepOptions = {}): Handle<Json<Awaited<T>>> {
    if (typeof name !== "string" || typeof execute !== "function")
      throw new TypeError('a step takes a name and a function, as in ctx.step("load", () => load(id))');
    const ms = optionalMs(options.timeout);
    const wrapped = (signal: AbortSignal) =>
      around(stepMiddleware.get(this), { kind: "step", name }, this, () => execute(signal));
    return this.run.addStep(
      name,
      ms === undefined ? wrapped : (signal) => withTimeout(wrapped, signal, ms),
      options.retry ?? {},
    );
  }

  /**
   * Causes a side effect through the ledger. Waits while the outcome is unknown. Throws CallFailed.
   * `tool` comes from app.tool() or names a configured tool. `name` must be unique within the run.
   */
  call<In, Out>(name: string, tool: Tool<In, Out>, request: NoInfer<In>): Handle<Json<Out>>;
  call<Out = unknown>(name: string, tool: Tool<void, Out> | string, request?: unknown): Handle<Out>;
  call(name: string, tool: { name: string } | string, request: unknown = {}): Handle<unknown> {
    if (typeof tool === "function")
      throw new TypeError(`call "${name}" needs the result of app.tool(), or the name of a configured tool`);
    return this.run.addCall("call", identifier("call name", name), {
      tool: typeof tool === "string" ? tool : tool.name,
      request: plain(`the request of "${name}"`, request),
    });
  }

  /** Runs another task exactly once. It is cancelled if this run fails or is cancelled. Throws ChildFailed. */
  child<In, Out>(
    name: string,
    task: Task<In, Out> | string,
    input?: NoInfer<In>,
    options: ChildOptions = {},
  ): Handle<Json<Out>> {
    const request = {
      handler: typeof task === "string" ? task : task.name,
      input: plainObject(`the input of "${name}"`, input),
    };
    return this.run.addCall("child", identifier("child name", name), request, snakeCase(options));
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

  /** Waits for a duration, or until a time, without occupying a worker. */
  sleep(time: Duration | Date): Handle<void> {
    return this.run.addWait(
      time instanceof Date ? milliseconds(time.getTime()) : this.run.nowMs() + milliseconds(time),
    );
  }

  /** Waits for the next signal of this name, which may have arrived already, and returns its payload. Throws SignalTimeout. */
  signal<T = unknown>(name: string, options: { timeout?: Duration } = {}): Handle<T> {
    const ms = optionalMs(options.timeout);
    return this.run.addWait(ms === undefined ? null : this.run.nowMs() + ms, identifier("signal name", name));
  }

  /** Publishes an event on the results topic, once. */
  emit(type: string, data?: object): void {
    if (/^(run|operation|submission)\./i.test(identifier("event type", type)))
      throw new RangeError(`event type "${type}" is reserved`);
    const events = [{ type, body: plainObject(`event "${type}"`, data) }];
    this.run.start(this.run.create("event", `$event:${type}`), null, null, { events });
  }

  /** Returns the database's current time, recorded for replay. */
  now(): Date {
    return new Date(this.run.start(this.run.create("value", "$now"), this.run.nowMs()));
  }

  /** Returns a random UUID, recorded for replay. */
  uuid(): string {
    return this.run.start(this.run.create("value", "$uuid"), randomUUID());
  }

  /** Returns false in runs that passed this point before the check was added, otherwise true. */
  patched(change: string): boolean {
    const name = `$patch:${change}`;
    if (!this.run.actions.has(name)) {
      const action = this.run.create("value", name);
      if (this.run.journal.starts.has(name) || !this.replaying) action.value = this.run.start(action, true);
    }
    return this.run.actions.get(name)?.value === true;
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

  /** Returns the key and result of the first to finish. Losing calls continue; a losing signal wait consumes nothing. */
  async race<T extends Record<string, PromiseLike<unknown>>>(work: T): Promise<Winner<T>> {
    const branches = Object.entries(work).map(([key, branch]) => ({
      key,
      ...(branch instanceof Action ? this.run.wait(branch) : { promise: branch, withdraw: undefined }),
    }));
    if (!branches.length) throw new RangeError("ctx.race() needs at least one entry");
    try {
      return await Promise.race(branches.map(async ({ key, promise }) => ({ key, value: await promise }) as Winner<T>));
    } finally {
      for (const branch of branches) branch.withdraw?.();
    }
  }
}
