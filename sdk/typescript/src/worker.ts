// The worker's side of the protocol (docs/internals/worker-protocol.md).
import { Socket } from "node:net";
import type { App, Task, Tool } from "./app.js";
import { buildId } from "./build.js";
import { Context } from "./context.js";
import { continuable } from "./continuation.js";
import { ActionFailed, Fail, warn } from "./errors.js";
import { around, runStopHooks, stepMiddleware } from "./hooks.js";
import { parse, stringify } from "./json.js";
import { captureOutput, originOf } from "./logs.js";
import type { StepContext } from "./protocol.js";
import { Run } from "./replay.js";
import { check } from "./replay-check.js";
import { noteDefaults } from "./requests.js";
import { scope } from "./scope.js";
import { answer, TOOL_VERBS } from "./tools.js";

const PROTOCOL = 3;
/** How many signals of one name the pod shows at a time. */
const SIGNAL_WINDOW = 100;
const INPUT_FD = 3;
const OUTPUT_FD = 4;
const KEPT_RUNS = 1000;
const KEPT_MS = 600_000;

export function runTask(task: Task, run: Run): unknown {
  const given = run.journal.ordered(run.context.input);
  let input = given;
  try {
    if (task.input) input = task.input.parse(input);
  } catch (error) {
    run.inputRejected = true;
    throw new Fail(String(error), { reason: "invalid_input" });
  }
  noteDefaults(given, input);
  const ctx = new Context(run);
  if (task.middleware?.length) stepMiddleware.set(ctx, task.middleware);
  return around(task.middleware, { kind: "task", name: task.name }, ctx, () =>
    continuable(run, () => task.run(ctx, input as never)),
  );
}

class Worker {
  private readonly active = new Map<string, Run>();
  private readonly parked = new Map<string, { run: Run; since: number }>();

  constructor(
    private readonly app: App,
    private readonly send: (id: string, verb: string, body: unknown) => void,
  ) {}

  hello(): void {
    const declare = (items: Map<string, Task | Tool>, common = {}) =>
      Object.fromEntries([...items.keys()].sort().map((name) => [name, { ...common, ...items.get(name)?.options }]));
    this.send("0", "hello", { protocol: PROTOCOL, build: buildId(this.app), tasks: declare(this.app.tasks, { signal_window: SIGNAL_WINDOW }), tools: declare(this.app.tools) });
  }

  receive(line: string): void {
    const [id = "", verb = ""] = line.split(" ", 2);
    const body = parse(line.slice(id.length + verb.length + 2));
    if (verb === "start") {
      const ageMs = Date.now() - (body.sent_ms ?? Infinity); // outside these bounds, the host's clock has jumped
      this.start(id, body.context, ageMs >= 0 && ageMs <= body.timeout_ms ? ageMs : 0, body.timeout_ms);
    } else if (verb === "saved") {
      this.active.get(id)?.saved(body.drain === true);
    } else if (verb === "deliver") {
      this.active.get(id)?.deliver(body);
    } else if (verb === "stop") {
      this.active.get(id)?.stop(() => this.send(id, "stopped", {}));
      this.active.delete(id);
    } else if (TOOL_VERBS.includes(verb)) {
      const answered = scope.run({ origin: originOf(body) }, answer, this.app.tools.get(body.tool)!, verb, body);
      void answered.then(([reply, report]) => this.send(id, reply, report));
    } else if (verb === "check") {
      void check(this.app, body.context).then((failure) => this.send(id, "checked", { failure: failure ?? null }));
    } else if (verb === "ping") {
      this.send("0", "pong", {});
      this.evict();
      this.evictLosers();
    }
  }

  /** A suspended loser may hold something that another run waits for. Its own run can be replayed. */
  private evictLosers(): void {
    if (![...this.active.values()].some((run) => run.awaitsExternal())) return;
    for (const [runId, { run }] of this.parked) {
      if (!run.hasSuspendedLosers) continue;
      this.parked.delete(runId);
      run.close();
    }
  }

  private start(id: string, context: StepContext, ageMs: number, timeoutMs?: number): void {
    const kept = this.parked.get(context.run_id)?.run;
    this.parked.delete(context.run_id);
    const usable =
      kept && (context.since_epoch ?? kept.context.epoch) === kept.context.epoch && kept.journal.catchUp(context);
    if (!usable) kept?.close();
    if (!usable && context.since_epoch !== undefined) return this.send(id, "decide", { decision: "reload" });
    const run = usable ? kept : new Run(context, (started) => runTask(this.app.tasks.get(context.handler)!, started));
    run.timeoutMs = timeoutMs ?? run.timeoutMs;
    this.active.set(id, run);
    const reply: Parameters<Run["resume"]>[1] = (verb, body) => {
      const incompatible = run.inputRejected && verb === "decide" && body.decision === "fail";
      const lingering = verb === "decide" && run.lingering.any;
      if (lingering) this.send(id, "lingering", {});
      this.send(id, verb, incompatible ? { ...body, incompatible } : body);
      if (lingering) run.lingering.whenOver(() => this.send(id, "stopped", {}));
      if (verb !== "decide") return;
      this.active.delete(id);
      if (!run.closed) this.parked.set(context.run_id, { run, since: performance.now() });
      this.evict();
    };
    run.resume(context, reply, ageMs);
  }

  private evict(): void {
    for (const [runId, { run, since }] of this.parked) {
      if (this.parked.size <= KEPT_RUNS && performance.now() - since < KEPT_MS) return;
      this.parked.delete(runId);
      run.close();
    }
  }
}

/** Serves the pod, and exits when it closes the input pipe. */
export function serve(app: App): void {
  if (Number(process.env.HOLDFAST_WORKER_PROTOCOL_MAX ?? 1) < PROTOCOL) {
    console.error("holdfast: this SDK needs holdfast 0.4.0 or later; upgrade the pod or install the SDK of its release");
    process.exit(1);
  }
  captureOutput();
  const input = new Socket({ fd: INPUT_FD, readable: true, writable: false }).setEncoding("utf8");
  const output = new Socket({ fd: OUTPUT_FD, readable: false, writable: true });
  const lines: string[] = [];
  const worker = new Worker(app, (id, verb, body) => {
    if (!lines.length) setImmediate(() => output.write(lines.splice(0).join("")));
    lines.push(`${id} ${verb} ${stringify(body)}\n`);
  });
  // Not node:readline, which also ends a line at U+2028 inside a JSON string.
  let partial = "";
  input.on("data", (chunk: string) => {
    const parts = chunk.split("\n");
    parts[0] = partial + parts[0];
    partial = parts.pop()!;
    for (const line of parts) worker.receive(line);
  });
  input.on("end", () => void runStopHooks(app.stopHooks).then(() => process.exit()));
  // Node's default would end every run in the process because one branch of one task failed before it was awaited.
  process.on("unhandledRejection", (error) => {
    if (error instanceof ActionFailed) warn(`a branch of a task failed before it was awaited: ${error.message}`);
    else warn("unhandled rejection:", error);
  });
  setImmediate(() => void app.start().then(() => worker.hello()));
}
