import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "holdfast-sdk";
import { Blocked, eachCrash, Runner } from "holdfast-sdk/testing";

const app = new App();
const pay = app.task("pay", async (ctx, { key, timeout }) => [
  await ctx.event("paid", key, { timeout }),
  await ctx.event("paid", key, { timeout }),
]);

test("each event arrives once, before or after the wait, at every crash point", async () => {
  for (const runner of eachCrash(app)) {
    await runner.sendEvent("paid", 7, 1);
    await runner.sendEvent("paid", 8, "other");
    const runs = [await runner.start(pay, { key: "7" }), await runner.start(pay, { key: 7 })];
    await runner.sendEvent("paid", "7", 2);
    for (const run of runs) assert.deepEqual(await run.result(), [1, 2]);
  }
});

test("a kept event beats a timeout of zero, also in a retry", async () => {
  const runner = new Runner(app);
  await runner.sendEvent("paid", "a b", 1);
  const run = await runner.start(pay, { key: "a b", timeout: 0 });
  assert.equal(run.status, "failed");
  await runner.sendEvent("paid", "a b", 2);
  await run.retry();
  assert.deepEqual(await run.result(), [1, 2]);
});

test("an expired event is not delivered", async () => {
  const runner = new Runner(app);
  for (const n of [1, 2]) await runner.sendEvent("paid", "k", n, { keep: "1h" });
  await runner.advance("2h");
  await assert.rejects((await runner.start(pay, { key: "k" })).result(), Blocked);
});

test("bad keys are refused", async () => {
  for (const key of ["", "a\nb", "k".repeat(201), 1.5, null, undefined, true])
    await assert.rejects(new Runner(app).sendEvent("paid", key), /event key/);
});

test("inputs, signals and events carry their records, at every crash point", async () => {
  const own = new App();
  const look = own.task("look", async (ctx) => {
    const [signal, event] = [await ctx.request("s"), await ctx.request("e", { key: "k" })];
    return ctx.record.key + signal.record.type + event.record.header("h");
  });
  for (const runner of eachCrash(own)) {
    const run = await runner.start(look, {}, { record: { key: "a" } });
    await run.signal("s", 1, { record: { type: "b" } });
    await runner.sendEvent("e", "k", 2, { record: { headers: [["h", Buffer.from("c")]] } });
    assert.equal(await run.result(), "abc");
  }
});
