// The counterpart of test_undo_requests.py.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { App, undo } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

// The default changes between executions, as with a deploy, so it is not recorded with the input.
let executions = 0;
const input = { parse: ({ id = executions }) => (Number.isInteger(id) ? { id } : assert.fail("id is no integer")) };

async function start(task) {
  const app = new App();
  const shop = { charged: [], refunded: [] };
  shop.charge = app.tool("charge", (op, { id }) => shop.charged.push(id));
  shop.refund = app.tool("refund", { input }, (op, { id }) => shop.refunded.push(id));
  app.task("task", { input }, (ctx, payment) => (executions++, task(ctx, payment, shop)));
  return { ...shop, order: await new Runner(app).start("task") };
}

test("an invalid undo fails before the effect", async () => {
  const { order, charged } = await start((ctx, payment, { charge, refund }) =>
    ctx.call("charge", charge, payment, { undo: undo(refund, { id: "seven" }) }),
  );
  await assert.rejects(order.result(), /the undo refund has an invalid request/);
  assert.deepEqual(charged, []);
});

test("the undo of an adopted call keeps its generated ID", async () => {
  const { order, charged, refunded } = await start(async (ctx, payment, { charge, refund }) => {
    await ctx.call("charge", charge, payment, { undo: undo(refund, { id: payment.id }) });
    await ctx.step("pack", () => 0);
  });
  for (let i = 0; i < 2; i++) await order.retry({ fromStep: "pack", allowSucceeded: true });
  await order.rollback();
  assert.equal(charged.length, 1);
  assert.deepEqual(refunded, charged);
});

test("an undo cannot be added to a call with a generated ID", async () => {
  const { order } = await start((ctx, payment, { charge, refund, charged }) =>
    ctx.call("charge", charge, payment, charged.length ? { undo: undo(refund, payment) } : {}),
  );
  await assert.rejects(order.result(), /generated defaults that its new undo cannot reproduce/);
});

test("a step is not repeated with another generated ID", async () => {
  const { order } = await start((ctx, payment, { refund }) =>
    ctx.step("reserve", () => assert.fail("broken"), { undo: undo(refund, payment) }),
  );
  await assert.rejects(order.result(), /now has a different request.id/);
});

const generators = {
  random: randomUUID,
  date: () => new Date(),
  seconds: () => Math.floor(Date.now() / 1000),
  later: () => new Date(Date.now() + 86_400_000).toISOString(),
  due: () => new Date(Date.now() + 30 * 86_400_000).toISOString().slice(0, 10),
  midnight: () => new Date(new Date(Date.now() + 7 * 86_400_000).setHours(0, 0, 0, 0)),
  expiry: () => Math.floor(Date.now() / 1000) + 3600,
  month: () => new Date(Date.now()).toISOString().slice(0, 7),
  locale: () => new Date(Date.now()).toLocaleString("de-DE"),
  http: () => new Date(Date.now()).toUTCString(),
  nested: () => Object.freeze([{ id: process.hrtime.bigint() }]),
};
for (const [name, generate] of Object.entries(generators))
  for (const kind of ["task", "batch"])
    test(`a ${kind} keeps a generated default, but not a constant one: ${name}`, async (t) => {
      const [app, seen] = [new App(), []];
      const schema = { parse: ({ value = generate(), build = seen.length }) => Object.freeze({ value, build }) };
      app[kind]("task", { input: schema, ...(kind === "batch" && { batchSize: 2 }) }, async (ctx, given) => {
        seen.push(...[given].flat());
        await ctx.step("pack", () => 0);
      });
      const order = await new Runner(app).start("task");
      const { now } = Date;
      t.mock.method(Date, "now", () => now() + 40 * 86_400_000);
      await order.retry({ fromStep: "pack", allowSucceeded: true });
      assert.ok(seen.length > 1);
      assert.deepEqual(seen, seen.map((_, build) => ({ value: seen[0].value, build })));
    });

test("a constant default that looks like a date follows the code", async () => {
  const [app, seen] = [new App(), []];
  app.task("task", { input: { parse: ({ version = `2020-01-0${seen.length + 1}` }) => ({ version }) } }, (ctx, { version }) =>
    ctx.step("read", () => seen.push(version)),
  );
  await (await new Runner(app).start("task")).retry({ fromStep: "read", allowSucceeded: true });
  assert.deepEqual(seen, ["2020-01-01", "2020-01-02"]);
});

test("a generated instance causes one warning, and a constant one none", async (t) => {
  const [app, warn] = [new App(), t.mock.method(console, "warn", () => {})];
  const schema = { parse: () => ({ tags: new Set(["a"]), id: Buffer.from(randomUUID()) }) };
  app.task("task", { input: schema }, (ctx, { id }) => ctx.step("read", () => id.length));
  const order = await new Runner(app).start("task");
  await order.retry({ fromStep: "read", allowSucceeded: true });
  assert.equal(await order.result(), 36);
  assert.equal(warn.mock.callCount(), 1);
  assert.match(warn.mock.calls[0].arguments[1], /another Buffer at \["id"\]/);
});

test("an undo follows every branch of a rejected Promise.all()", async () => {
  const pause = () => new Promise((resolve) => setTimeout(resolve, 100));
  const { order, refunded } = await start((ctx, payment, { refund, refunded }) => {
    const query = { then: (resolve) => pause().then(() => resolve(refunded.push("query"))) };
    const nested = () => Promise.all([query, Promise.reject(new Error("later"))]);
    const reserve = () => Promise.all([pause().then(nested), Promise.reject(new Error("no stock"))]);
    return ctx.step("reserve", reserve, { retry: { attempts: 1 }, undo: undo(refund, { id: 7 }) });
  });
  await assert.rejects(order.result(), /no stock/);
  assert.deepEqual(refunded, ["query", 7]);
});

for (const [pointer, sent] of Object.entries({ "/result/id": [7], "/remote_id": ["7"], "/request/cents": [500], "/result/other": [] }))
  test(`an undo gets its call, and resolves ${pointer}`, async () => {
    const app = new App();
    const seen = [];
    const pay = app.tool("pay", () => ({ id: 7 }));
    const repay = app.tool("repay", (op, { value }) => void seen.push({ value, ...op.undone }));
    app.task("task", (ctx) => ctx.call("pay", pay, { cents: 500 }, { undo: undo(repay, { value: { $ref: pointer } }) }));
    const order = await new Runner(app).start("task");
    await order.rollback();
    const call = { request: { cents: 500 }, result: { id: 7 }, key: order.calls.get("pay").key, remoteId: "7" };
    assert.deepEqual(
      seen,
      sent.map((value) => ({ value, ...call })),
    );
  });
