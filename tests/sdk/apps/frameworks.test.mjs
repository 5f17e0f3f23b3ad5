// Preserved types, providers' objects, fake timers and Sentry, in the test runner.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { format } from "node:util";
import * as fc from "fast-check";
import { App } from "holdfast-sdk";
import { replay, Runner } from "holdfast-sdk/testing";

const result = async (app, task, input) => (await new Runner(app).start(task, input)).result();

test("values keep their types on every path", async () => {
  const app = new App();
  const tool = app.tool("echo", (op, request) => request);
  const child = app.task("child", (ctx, input) => (input.again ? ctx.continueAsNew({ value: input.value }) : input.value));
  const task = app.task("task", async (ctx, input) => {
    const value = await ctx.call("call", tool, await ctx.step("step", () => input.value));
    return ctx.child("child", child, { value, again: true });
  });
  const leaf = fc.oneof(fc.date({ noInvalidDate: true }), fc.bigInt(), fc.uint8Array(), fc.uint8Array().map(Buffer.from), fc.string());
  const arrives = async (value) => assert.deepEqual(await result(app, task, { value }), value);
  await fc.assert(fc.asyncProperty(fc.oneof(leaf, fc.array(leaf)), arrives), { seed: 1, numRuns: 40 });
});

test("-0 keeps its sign, except in an output", async () => {
  const app = new App();
  const tool = app.tool("echo", (op, request) => request);
  const task = app.task("task", async (ctx, input) => {
    const value = await ctx.call("call", tool, await ctx.step("step", () => input.value));
    return [Object.is(await ctx.call("named", "echo", value), -0), value];
  });
  assert.deepEqual(await result(app, task, { value: -0 }), [true, 0]);
});

test("signals, replies and targets given by name keep their types", async () => {
  const app = new App();
  app.tool("own", (op, request) => request);
  app.task("child", (ctx, input) => input);
  const task = app.task("task", async (ctx) => {
    const { payload, reply } = await ctx.request("ask");
    const value = await ctx.child("child", "child", payload);
    reply([await ctx.call("own", "own", value), await ctx.call("remote", "remote", value)]);
  });
  const run = await new Runner(app, { tools: { remote: (op, { at }) => at } }).start(task);
  const value = { at: new Date(0), pdf: Buffer.of(1) };
  assert.deepEqual(await run.request("ask", value), [value, "1970-01-01T00:00:00.000Z"]);
});

test("without preserveTypes, each change is reported once", async (t) => {
  const { mock } = t.mock.method(console, "warn", () => {});
  const app = new App({ preserveTypes: false });
  const task = app.task("task", (ctx, { n }) => ctx.step(`load:${n}`, () => [{ at: new Date(0), pdf: Buffer.of(1) }]));
  for (const n of [1, 2]) assert.equal((await result(app, task, { n }))[0].at, "1970-01-01T00:00:00.000Z");
  assert.equal(mock.callCount(), 1);
  assert.match(format(...mock.calls[0].arguments), /"load:1".*\[].at is a Date and arrives as a string; \[].pdf is a Buffer/);
});

test("an open run survives a change of the setting", async () => {
  const apps = [false, true].map((preserveTypes) => {
    const app = new App({ preserveTypes });
    const tool = app.tool("tool", () => 1);
    app.task("task", (ctx) => ctx.call("call", tool, { at: new Date(0) }).then(() => ctx.signal("go")));
    return app;
  });
  for (const [before, after] of [apps, apps.toReversed()])
    await assert.doesNotReject(replay(after, (await new Runner(before).start("task")).history()));
});

test("a provider's object does not make a call unknown", async () => {
  const app = new App();
  const charge = { id: "ch_1", config: { apiKey: "k" }, fees: new Map([[1, NaN]]), raw: new Response("") };
  const tool = app.tool("charge", () => Object.assign(charge, { self: charge }));
  const task = app.task("task", (ctx) => ctx.call("charge", tool));
  const raw = { status: 200, statusText: "", ok: true };
  assert.deepEqual(await result(app, task), { id: "ch_1", fees: { 1: null }, raw, self: null });
});

test("a provider's object arrives whole, or the run fails", async () => {
  const nested = (depth, leaf) => (depth ? { inner: nested(depth - 1, leaf) } : leaf);
  const through = (value) => {
    const app = new App();
    const tool = app.tool("pay", () => value);
    return result(app, app.task("task", (ctx) => ctx.call("pay", tool)));
  };
  const rows = Array.from({ length: 5000 }, (_, n) => ({ id: `transfer-${n}`, status: "paid".repeat(10) }));
  assert.deepEqual(await through(nested(20, { rows, fee: NaN })), nested(20, { rows, fee: null }));
  for (const value of [nested(61, 1), nested(200, NaN), [NaN, ...Array(17).fill("x".repeat(2 ** 20))]])
    await assert.rejects(through(value), (error) => error.failure.reason === "result_too_large");
});

test("the runner works under fake timers", async (t) => {
  t.mock.timers.enable({ now: 5000 });
  const app = new App();
  const task = app.task("task", async (ctx) => {
    await ctx.step("slow", (signal) => new Promise((end) => (signal.onabort = end)), { timeout: 5, retry: { attempts: 1 } }).catch(() => {});
    await ctx.sleep("1h");
    return ctx.now().getTime();
  });
  assert.equal(await result(app, task), 3_605_000);
});

test("failures reach Sentry once each, in the scope of their own execution", async (t) => {
  t.mock.method(console, "warn", () => {});
  const Sentry = await import("@sentry/node");
  const found = [];
  Sentry.init({
    dsn: "http://key@127.0.0.1/1",
    transport: () => ({ send: async () => ({}), flush: async () => true }),
    defaultIntegrations: false,
    beforeSend: ({ tags, exception, user, breadcrumbs }) =>
      (found.push([tags["holdfast.task_id"], exception.values[0].type, user?.id, ...breadcrumbs.map((it) => it.message)].join()), null),
  });
  const failAs = async (id, error) => {
    if (id !== "nobody") Sentry.setUser({ id });
    Sentry.addBreadcrumb({ message: id });
    throw error;
  };
  const app = new App();
  const tool = app.tool("tool", () => failAs("c", new URIError()));
  app.task("body", () => failAs("a", new TypeError()));
  app.task("step", (ctx) => ctx.step("step", () => failAs("b", new RangeError()), { retry: { attempts: 1 } }));
  app.task("call", (ctx) => ctx.call("call", tool));
  app.task("last", () => failAs("nobody", new Error()));
  app.task("recovers", (ctx) => assert(ctx.attempt > 1));
  for (const taskId of app.tasks.keys()) await (await new Runner(app).start(taskId, {}, { taskId })).result().catch(() => {});
  await Sentry.close();
  assert.deepEqual(found, ["body,TypeError,a,a", "step,RangeError,b,b", "call,URIError,c,c", "last,Error,,nobody"]);
});

/** Runs a program that has `app`, in a folder where `holdfast up` seems to be running. */
function besideUp(program, env) {
  const cwd = mkdtempSync(`${import.meta.dirname}/up-`);
  mkdirSync(`${cwd}/.holdfast`);
  writeFileSync(`${cwd}/.holdfast/stack.json`, '{"worker_socket": "./pod", "bootstrap": "127.0.0.1:1"}');
  writeFileSync(`${cwd}/main.mjs`, `import { App, Client } from "holdfast-sdk"; const app = new App(); ${program}`);
  return spawnSync(process.execPath, ["main.mjs"], { cwd, env, encoding: "utf8" });
}

test("a test does not find the development pod", () => {
  assert.match(besideUp("(await app.connect()).stop()", {}).stderr, /waiting for a pod at/);
  assert.match(besideUp("await app.connect()", { NODE_ENV: "test" }).stderr, /a test connects/);
  assert.match(besideUp('import "node:test"; await app.connect()', {}).stderr, /a test connects/);
});

test("a test's client does not find the development stack", () => {
  assert.equal(besideUp("await new Client().close()", {}).status, 0);
  assert.match(besideUp("new Client()", { NODE_ENV: "test" }).stderr, /a test does not use/);
  assert.match(besideUp('import "node:test"; new Client()', {}).stderr, /a test does not use/);
});

test("in Next.js, the worker stops before the signal takes effect", () => {
  const program = `app.onStop(() => new Promise((end) => setTimeout(end, 50)).then(() => console.log("stopped")));
    await app.connect(); setInterval(() => {}, 1000); process.kill(process.pid);`;
  for (const [handler, end] of [["", "SIGTERM"], ['process.once("SIGTERM", () => process.exit(7));', 7]]) {
    const { stdout, status, signal } = besideUp(handler + program, { NEXT_RUNTIME: "nodejs" });
    assert.deepEqual([stdout, status ?? signal], ["stopped\n", end]);
  }
});
