// The counterpart of test_delays.py.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Accepted, App, NotSent, RetryAfter } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

const HUGE = [1e15, 1e300, Infinity, "367d"];
const DAY_MS = 86_400_000;

/** Returns how long the task took to fail. */
async function failsWith(message, task) {
  const app = new App();
  app.task("task", { maxAttempts: 3 }, task);
  const runner = new Runner(app);
  const began = runner.nowMs;
  await assert.rejects(async () => (await runner.start("task")).result(), message);
  return runner.nowMs - began;
}

test("an impossible retry delay is an ordinary failure", async () => {
  for (const delay of [...HUGE, NaN]) {
    const message = Number.isNaN(delay) ? /invalid duration NaN/ : /exceeds 366 days/;
    const fail = () => {
      throw new RetryAfter(delay);
    };
    for (const task of [async () => fail(), async (ctx) => await ctx.step("fail", fail)])
      assert.ok((await failsWith(message, task)) < 3_600_000);
  }
});

test("a retry delay in the past is zero", () => {
  assert.deepEqual(
    [-1, -Infinity, "366d"].map((delay) => new RetryAfter(delay).delayMs),
    [0, 0, 366 * DAY_MS],
  );
});

test("the back-off of a step is valid, and at most 366 days", async () => {
  const step = (retry) => async (ctx) => await ctx.step("fail", () => assert.fail("broken"), { retry });
  const ms = await failsWith(/broken/, step({ attempts: 2, delay: 1e15, maxDelay: Infinity }));
  assert.ok(ms >= 183 * DAY_MS && ms < 367 * DAY_MS);
  await failsWith(/invalid duration NaN/, step({ delay: NaN }));
});

test("a tool keeps its outcome whatever the delay", () => {
  for (const Reply of [NotSent, Accepted])
    assert.deepEqual(
      [...HUGE, NaN, -1, -Infinity, 1500].map((retryAfter) => new Reply("x", { retryAfter }).retryAfterMs),
      [...HUGE.map(() => DAY_MS), 0, 0, 0, 1500],
    );
});

test("a huge timeout never ends", async () => {
  for (const timeout of [1e300, Infinity]) {
    const app = new App();
    app.task("task", async (ctx) => {
      await ctx.step("quick", () => 1, { timeout });
      return await ctx.signal("go", { timeout });
    });
    const waiting = await new Runner(app).start("task");
    await waiting.signal("go", 7);
    assert.equal(await waiting.result(), 7);
  }
});
