import assert from "node:assert/strict";
import { test } from "node:test";
import { App, type Context } from "holdfast-sdk";
import { Blocked, eachCrash, Runner } from "holdfast-sdk/testing";

const app = new App();
const retract = app.tool("retract", (_op, { result }: { result: string }) => result);
const text = app.tool("text", { compensate: retract }, async (_op, { message }: { message: string }) => message);
const pay = app.tool(
  "pay",
  { capability: "idempotency_key", retention: "1d" },
  (_op, request: { cents: number }) => request,
);
const notify = app.task("notify", (ctx) =>
  ctx.all([ctx.call("text", text, { message: "paid" }), ctx.step("two", () => 2)]),
);
const refund = app.task("refund", async (ctx) => {
  const cents = await ctx.step("value", Math.random);
  ctx.emit("valued", { cents });
  await ctx.signal("inspected", { timeout: "14d" });
  const receipt = await ctx.call("pay", pay, { cents });
  await ctx.sleep("400d");
  assert.deepEqual((await ctx.child("notify", notify)) satisfies [string, number], ["paid", 2]);
  return receipt.cents;
});
const random = app.task("random", (ctx) => ctx.call("send", "mail", { n: Math.random() }));

export function misuse(ctx: Context) {
  // @ts-expect-error cents must be a number
  ctx.call("pay", pay, { cents: "5" });
}

test("time is skipped and a retry waits again", async () => {
  const runner = new Runner(app);
  const began = runner.now.getTime();
  const task = await runner.start(refund);
  await runner.advance("13d23h");
  assert.equal(task.status, "running");
  await assert.rejects(task.result(), /no signal arrived/);
  await task.retry();
  await task.signal("inspected");
  assert.deepEqual(task.events, [["valued", { cents: await task.result() }]]);
  assert.equal(runner.now.getTime() - began, 414 * 86_400_000);
});

test("a crash at each point", async () => {
  const executions = [];
  for (const runner of eachCrash(app)) {
    const task = await runner.start(refund);
    await task.signal("inspected");
    assert.deepEqual(task.events, [["valued", { cents: await task.result() }]]);
    executions.push(task.calls.get("pay")?.executions);
  }
  assert.ok(executions.length >= 8);
  assert.deepEqual(
    executions.filter((n) => n !== 1),
    [2],
  );
});

test("an unknown outcome blocks, and a success after cancellation is compensated", async () => {
  const runner = new Runner(app);
  runner.injectUnknown("text");
  const task = await runner.start(notify);
  await assert.rejects(task.result(), Blocked);
  await task.cancel();
  await task.resolve("text", "m1");
  assert.equal(task.calls.get("text.compensate")?.result, "m1");
});

test("a random request is found", async () => {
  const task = await new Runner(app, { tools: { mail: () => null } }).start(random);
  await assert.rejects(task.result(), /call "send" now has a different/);
});
