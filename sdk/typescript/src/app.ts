// Registration of tasks and tools.
import type { Context } from "./context.js";
import { type Duration, optionalMs, snakeCase } from "./values.js";
import { serve } from "./worker.js";

/** The first argument of a tool function. */
export interface Operation {
  id: string;
  /** The same in every attempt. Pass it to the remote system as the idempotency key. */
  key: string;
  attempt: number;
  tenantId: string;
  taskId: string;
  runId: string;
  traceparent?: string;
}

/** A validator that throws on invalid input, such as a Zod schema. */
export interface Schema<T> {
  parse(value: unknown): T;
}

export interface TaskOptions<In> {
  input?: Schema<In>;
  /** How long the task may execute without recording anything. */
  timeout?: Duration;
  /** Any option of [handler.NAME], in camelCase. */
  [option: string]: unknown;
}

export interface ToolOptions<In> {
  /** What makes a second attempt safe. Default "none": an operator decides an unknown outcome. */
  capability?: "none" | "idempotency_key" | "safe_to_repeat" | "query" | "deterministic_id";
  /** How long the remote system remembers `op.key`. */
  retention?: Duration;
  timeout?: Duration;
  /** Undoes a call that succeeds after its run was cancelled. */
  compensate?: Tool<{ request: In; result: never }, unknown>;
  /** Any option of [tool.NAME], in camelCase. */
  [option: string]: unknown;
}

/** Pass it to client.submit(), ctx.child() or runner.start(). */
export interface Task<In = never, Out = unknown> {
  readonly name: string;
  readonly options: Record<string, unknown>;
  readonly input?: Schema<unknown>;
  readonly run: (ctx: Context, input: In) => Out | PromiseLike<Out>;
}

/** Pass it to ctx.call(). */
export interface Tool<In = never, Out = unknown> {
  readonly name: string;
  readonly options: Record<string, unknown>;
  readonly run: (op: Operation, request: In) => Out | PromiseLike<Out>;
}

function add<T extends { name: string }>(registry: Map<string, T>, item: T): T {
  if (!/^[\w-]{1,40}$/.test(item.name))
    throw new RangeError(`name "${item.name}" must be 1 to 40 letters, digits, - and _`);
  if (registry.has(item.name)) throw new RangeError(`"${item.name}" is registered twice`);
  registry.set(item.name, item);
  return item;
}

/** The tasks and tools that one worker serves. */
export class App {
  readonly tasks = new Map<string, Task>();
  readonly tools = new Map<string, Tool>();

  task<In, Out>(name: string, run: Task<In, Out>["run"]): Task<In, Out>;
  task<In, Out>(name: string, options: TaskOptions<In>, run: Task<In, Out>["run"]): Task<In, Out>;
  task(name: string, ...args: [Task["run"]] | [TaskOptions<unknown>, Task["run"]]): Task {
    const [{ input, timeout, ...options }, run] = args.length === 2 ? args : [{}, args[0]];
    return add(this.tasks, { name, run, input, options: snakeCase({ timeoutMs: optionalMs(timeout), ...options }) });
  }

  tool<In, Out>(name: string, run: Tool<In, Out>["run"]): Tool<In, Out>;
  tool<In, Out>(name: string, options: ToolOptions<NoInfer<In>>, run: Tool<In, Out>["run"]): Tool<In, Out>;
  tool(name: string, ...args: [Tool["run"]] | [ToolOptions<never>, Tool["run"]]): Tool {
    const [{ retention, timeout, compensate, ...options }, run] = args.length === 2 ? args : [{}, args[0]];
    const undo = compensate && {
      onCancel: "compensate",
      compensateTool: compensate.name,
      compensateRequest: JSON.stringify({ request: { $ref: "/request" }, result: { $ref: "/result" } }),
    };
    return add(this.tools, {
      name,
      run,
      options: snakeCase({ retentionMs: optionalMs(retention), timeoutMs: optionalMs(timeout), ...undo, ...options }),
    });
  }

  /** Serves the pod that started this process. Does nothing otherwise, so tests and clients can import the file. */
  serve(): void {
    if (process.env.HOLDFAST_WORKER_PROTOCOL === undefined) return;
    delete process.env.HOLDFAST_WORKER_PROTOCOL;
    serve(this);
  }
}
