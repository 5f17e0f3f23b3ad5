// Interprets the programs of tests/sdk/programs. With the argument "runner", it executes cases in the test runner.
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { Accepted, ActionFailed, App, Fail, NotSent, Rejected, SignalTimeout, TaskFailed } from "holdfast-sdk";
import { NotModelled, Runner } from "holdfast-sdk/testing";

const app = new App();
const LEAVES = ["step", "call", "child", "sleep", "signal"];
const ignore = () => {};

/** Appends a line to the case's log, and returns whether it is the first such line. */
function log(id, line) {
  const [path, json] = [`${process.env.D}/${id}.log`, `${JSON.stringify(line)}\n`];
  const first = !existsSync(path) || !readFileSync(path, "utf8").includes(json);
  appendFileSync(path, json);
  return first;
}

const lookup = (op) => op.remoteId && { aa: op.remoteId, c: 0, b: 0 };
const effect = app.tool(
  "effect",
  { capability: "idempotency_key", retention: "1h", timeout: "20s", replaysErrors: true, lookup },
  (op, { case: id, name, after, outcome }) => {
    const first = log(id, { call: name, after, key: op.key });
    if (outcome === "fails") throw new Rejected("declined", { replayed: true });
    if (outcome === "accepted") throw new Accepted(name);
    if (first && outcome !== "ok") throw outcome === "unsent" ? new NotSent() : new Error("connection reset");
    return { aa: name, c: 0, b: 0 };
  },
);

function work(id, name, outcome) {
  const first = log(id, { step: name });
  if (outcome === "fails" || (first && outcome === "flaky")) throw new Error("broken");
  return name;
}

function label(error) {
  if (!(error instanceof ActionFailed || error instanceof Fail)) throw error;
  return error.reason.endsWith("_failed") ? `${error.reason} ${error.step}` : error.reason;
}

const cannotFail = (node) => node.op === "sleep" || node.outcome === "ok" || node.timeout_ms === null;
const also = (promise, use) => (use(promise), promise);
const STYLES = [
  (branch) => branch(),
  (branch) => branch,
  (branch) => also(branch(), (promise) => promise.catch(ignore)),
  (branch) => also(branch(), async (promise) => await Promise.allSettled([promise])).then((value) => value),
  (branch) => new Promise((resolve, reject) => void branch().then((value) => resolve(value), reject)),
  (branch) => Promise.all([branch()]).then(([value]) => value),
];

class Interpreter {
  trace = [];
  started = [];

  constructor(ctx, id) {
    Object.assign(this, { ctx, id });
  }

  start(node, path) {
    const { ctx, id } = this;
    const { op, outcome } = node;
    const name = node.id + path;
    if (op === "step") return ctx.step(name, () => work(id, name, outcome), { retry: { attempts: 2, delay: 10 } });
    if (op === "sleep") return ctx.sleep(node.ms);
    if (op === "signal") return ctx.signal(node.name, { timeout: node.timeout_ms ?? undefined });
    const handle =
      op === "call"
        ? ctx.call(name, effect, { case: id, name, after: this.trace.at(-1) ?? null, outcome })
        : ctx.child(name, program, { case: id, path: `_${name}`, program: node.body }, { maxAttempts: 100 });
    this.started.push(handle);
    return handle;
  }

  finished(node, path, value) {
    this.trace.push(node.id + path);
    return node.op === "call" ? [value.aa, Object.keys(value).join()] : (value ?? null);
  }

  async race({ style, items }, path) {
    const direct = (item) => style % 4 === 0 && cannotFail(item);
    const compose = STYLES[style % STYLES.length];
    const branches = items.map((item) => (direct(item) ? this.start(item, path) : compose(() => this.run(item, path))));
    const { key, value } = await this.ctx.race({ ...branches });
    return [Number(key), direct(items[key]) ? this.finished(items[key], path, value) : value];
  }

  async run(node, path) {
    const { op } = node;
    const values = [];
    if (LEAVES.includes(op)) {
      try {
        return this.finished(node, path, await this.start(node, path));
      } catch (error) {
        this.trace.push(`${node.id}${path}!`);
        throw error;
      }
    }
    if (op === "emit") return this.ctx.emit("mark", { name: node.id + path }) ?? null;
    if (op === "unused") {
      const handle = this.start(node.body, path);
      this.started = [];
      if (node.detach) handle.detach();
      return null;
    }
    if (op === "fail") throw new Fail("failed");
    if (op === "all") return this.ctx.all(node.items.map((item) => this.run(item, path)));
    if (op === "race") return await this.race(node, path);
    if (op === "seq") for (const item of node.items) values.push(await this.run(item, path));
    if (op === "loop") for (let i = 0; i < node.times; i++) values.push(await this.run(node.body, `${path}.${i}`));
    if (op !== "try") return values;
    return this.run(node.body, path).catch(async (error) => [label(error), await this.run(node.handler, path)]);
  }
}

async function drain(ctx, name) {
  const payloads = [];
  try {
    for (;;) payloads.push(await ctx.signal(name, { timeout: 0 }));
  } catch (error) {
    if (error instanceof SignalTimeout) return payloads;
    throw error;
  }
}

const program = app.task("program", { retryMs: 50 }, async (ctx, { case: id, path, program: root }) => {
  const interpreter = new Interpreter(ctx, id);
  let failure;
  let left = null;
  const value = await interpreter.run(root, path).catch((error) => (failure = label(error)));
  await Promise.allSettled(interpreter.started);
  if (!path) {
    await ctx.signal("end");
    left = { a: await drain(ctx, "a"), b: await drain(ctx, "b") };
  }
  await ctx.step("report", () => log(id, { report: path, trace: interpreter.trace, left }));
  if (failure) throw new Fail(failure);
  return value;
});

app.task("broken", { retryMs: 2000 }, () => Promise.reject(new Error("broken")));

async function execute({ id, program: root, rounds, crash_at }) {
  const runner = new Runner(app, { crashAt: crash_at ?? undefined });
  const run = await runner.start(program, { case: id, path: "", program: root });
  let outcome;
  try {
    for (const signals of rounds) {
      await runner.advance("1m");
      for (const [name, payload] of signals) await run.signal(name, payload);
    }
    outcome = ["ok", await run.result()];
  } catch (error) {
    if (!(error instanceof TaskFailed || error instanceof NotModelled)) throw error;
    outcome = error instanceof TaskFailed ? ["error", error.failure.detail] : ["waits", error.message];
  }
  return { outcome, events: run.events.map(([, data]) => data.name) };
}

if (process.argv[2] !== "runner") app.serve();
else
  for (const line of (await text(process.stdin)).trim().split("\n"))
    console.log(JSON.stringify(await execute(JSON.parse(line))));
