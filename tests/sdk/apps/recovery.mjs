// Interprets the programs of tests/sdk/programs/recovery.py. With the argument "runner", it serves commands for the test runner.
import { randomUUID } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Accepted, ActionFailed, App, Fail, Rejected, TaskFailed, undo } from "holdfast-sdk";
import { NotModelled, Runner } from "holdfast-sdk/testing";

const app = new App();
const read = (name) => JSON.parse(readFileSync(`${process.env.D}/${name}.json`, "utf8"));

/** Records an execution, and returns its fault. */
function log(id, name, line = {}) {
  const fault = read(id).faults[name] ?? "";
  appendFileSync(`${process.env.D}/${id}.log`, `${JSON.stringify({ name, fault, ...line })}\n`);
  return fault;
}

function effect(op, request) {
  const fault = log((request.request ?? request).case, op.id.split("/")[2], { key: op.key, request });
  if (fault === "rejected") throw new Rejected("declined");
  if (fault === "accepted") throw new Accepted(op.key);
  if (fault === "lost" || (fault === "lost_once" && op.attempt === 1)) throw new Error("connection reset");
  return op.key.repeat(fault === "large" ? 1000 : 1);
}

function work(id, name) {
  const key = randomUUID();
  if (log(id, name, { key }) === "rejected") throw new Fail("declined");
  return key;
}

async function run(ctx, id, node, seen) {
  const { op, name, items } = node;
  const inner = (item) => run(ctx, id, item, seen);
  const options = node.undo ? { undo: undo("undo", { case: id, value: node.value }) } : {};
  if (op === "seq") {
    for (const item of items) await inner(item);
  } else if (op === "all") {
    await ctx.all(items.map(inner));
  } else if (op === "race") {
    await ctx.race({ ...items.map((item) => () => inner(item)) });
  } else if (op === "start") {
    const call = ctx.call(name, name, { case: id, value: node.value });
    if (node.raced) await ctx.race({ call, late: ctx.signal("late") });
  } else if (op === "try") {
    await inner(node.body).catch(async (error) => {
      if (!(error instanceof ActionFailed)) throw error;
      await inner(node.handler);
      if (node.rethrow) throw error;
    });
  } else if (op === "step") {
    seen.push(await ctx.step(name, () => work(id, name), options));
  } else if (op === "call") {
    seen.push(await ctx.call(name, node.tool, { case: id, value: node.value }, { ...options, effectVersion: node.version }));
  } else if (op === "child") {
    seen.push(...(await ctx.child(name, node.task, { case: id, body: name }, node.keyed ? { concurrencyKey: id } : {})));
  } else if (op === "spawn") {
    await ctx.spawn(name, node.task, { case: id, body: name });
  } else if (op === "signal") {
    await ctx.signal(name);
  } else if (op === "rollback") {
    await ctx.rollback();
    seen.length = 0;
  } else if (op === "fail") {
    throw new Fail("gave up", { reason: "gave_up" });
  } else {
    log(id, `throw${ctx.attempt}${ctx.isLastAttempt ? "-last" : ""}`);
    throw new Error("broken");
  }
}

async function task(ctx, { case: id, body }) {
  const seen = [];
  await run(ctx, id, read(id).bodies[body], seen);
  return seen;
}

app.task("hook", async (ctx, { input, handler, failure }) => {
  await ctx.step("log", () => log(input.case, `hook:${handler}:${failure.reason}`));
  await task(ctx, { ...input, body: "hook" });
});

const { tasks, tools } = read("declarations");
for (const [name, options] of Object.entries(tasks)) app.task(name, options, task);
for (const [name, options] of Object.entries(tools))
  app.tool(name, { ...options, lookup: options.lookup && ((op) => op.remoteId) }, effect);

const runners = new Map();

async function obey({ case: id, verb, argument, ignore }) {
  if (verb === "start") {
    const runner = new Runner(app, { ignoreOptions: ignore });
    return runners.set(id, [runner, await runner.start(argument, { case: id, body: "main" }, { taskId: id })]);
  }
  const path = argument.split("/");
  const name = path.pop();
  const target = path.reduce((parent, child) => parent.calls.get(child).child, runners.get(id)[1]);
  return {
    retry: () => target.retry({ fromStep: name || undefined, allowSucceeded: true }),
    retry_after_hook: () => target.retry({ allowAfterHook: true, allowSucceeded: true }),
    cancel: () => target.cancel(),
    rollback: () => target.rollback(),
    signal: () => target.signal(name),
    resolve: () => target.resolve(name, target.calls.get(name).key),
    resolve_failed: () => target.resolve(name, null, { succeeded: false }),
    approve: () => target.approve(name),
    deny: () => target.deny(name, "no"),
    gone: () => target.undone(name),
    stands: () => target.undone(name, { gone: false }),
  }[verb]();
}

async function answer(command) {
  const reply = {};
  try {
    await obey(command).catch((error) => (error instanceof RangeError ? (reply.refused = error.message) : Promise.reject(error)));
    const [runner, started] = runners.get(command.case);
    await runner.advance("1m");
    Object.assign(reply, { status: started.status, rolled_back: started.rolledBack });
    return started.status === "running" ? reply : { ...reply, output: await started.result() };
  } catch (error) {
    if (error instanceof TaskFailed) return { ...reply, failure: error.failure };
    if (error instanceof NotModelled) return { not_modelled: error.message };
    throw error;
  }
}

if (process.argv[2] !== "runner") app.serve();
else for await (const line of createInterface(process.stdin)) console.log(JSON.stringify(await answer(JSON.parse(line))));
