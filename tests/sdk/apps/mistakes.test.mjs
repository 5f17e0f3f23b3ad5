// A missing await, and unrecorded values. test_mistakes.py is the counterpart.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { App } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

const lines = readFileSync(new URL(import.meta.url), "utf8").split("\n");
const marked = (name) => lines.flatMap((line, i) => (line.endsWith(`// ${name}`) ? [i + 1] : []));

async function payAfter(t, before) {
  const [app, outcome] = [new App(), { paid: false, failed: false, reported: [] }];
  const warn = t.mock.method(console, "warn", (_, text) => {
    const line = /s:(\d+):/.exec(text)?.[1];
    if (line) outcome.reported.push(Number(line));
  });
  const pay = app.tool("pay", () => (outcome.paid = true));
  const task = app.task("task", async (ctx) => {
    await before(ctx);
    await ctx.call("pay", pay);
  });
  await (await new Runner(app).start(task)).result().catch((error) => (outcome.failed = /add `await`/.test(error.message)));
  warn.mock.restore();
  return outcome;
}

const mistakes = {
  approval(ctx) {
    if (ctx.taskId) ctx.signal("approved", { timeout: "14d" }); // approval
  },
  sleep(ctx) {
    // A comment, that isn't code:
    ctx.sleep("1d"); // sleep
  },
  unused(ctx) {
    // eslint-disable-next-line @typescript-eslint/no-unused-vars
    const _approval = ctx.signal("approved"); // unused
  },
  condition(ctx) {
    if (!ctx.step("affordable", () => false)) throw new Error("too much"); // condition
  },
  constant(ctx) {
    const verdict = ctx.signal("verdict"); // constant
    if (verdict.denied) throw new Error("denied");
  },
  operand(ctx) {
    const small = /"/.test(ctx.taskId) || (ctx.step("size", () => 9) < 5 ? "yes" : "no"); // operand
    if (small === "never") throw new Error("small");
  },
};

for (const [name, mistake] of Object.entries(mistakes))
  test(`a missing await stops the run: ${name}`, async (t) => {
    assert.deepEqual(await payAfter(t, mistake), { paid: false, failed: true, reported: marked(name) });
  });

test("a test that may be meant only warns", async (t) => {
  const doubtful = (ctx) => {
    const affordable = ctx.step("affordable", () => false); // doubtful
    if (!affordable) throw new Error(`too much: ${affordable}`);
  };
  assert.deepEqual(await payAfter(t, doubtful), { paid: true, failed: false, reported: marked("doubtful") });
});

test("correct code is not reported", async (t) => {
  const correct = async (ctx) => {
    const later = // starts now;
      ctx.sleep("1h");
    const optional = ctx.taskId ? ctx.sleep("1s") : undefined;
    const make = () => {
      return ctx.signal("made");
    };
    const unneeded = [
      ctx.step("url", () => "http://x"),
      ctx.signal("stop"),
      make(),
    ];
    ctx.signal("note").then(() => unneeded.pop(), Boolean);
    ctx.step("in the background", () => Date.now());
    await ctx.step("draw", () => Math.random() + randomUUID());
    ctx.uuid();
    // eslint-disable-next-line @typescript-eslint/no-unused-vars
    const _background = ctx.step("unused", () => 1);
    const captured = ctx.sleep("1s");
    await (() => ({ captured }))().captured;
    if (optional) await optional;
    const stop = ctx.signal("stop");
    for (const wait of [stop]) unneeded.push(/[")]/.test("") || wait);
    switch (ctx.taskId) {
      default:
        unneeded.push(ctx.taskId ? ctx.sleep("2s") : ctx.sleep("3s"));
    }
    await ctx.race({ a: ctx.signal("never"), later });
  };
  assert.deepEqual(await payAfter(t, correct), { paid: true, failed: false, reported: [] });
});

test("unrecorded values are reported once", async (t) => {
  const draw = async (ctx) => {
    Math.random(); // unrecorded
    await ctx.sleep("1s");
    randomUUID(); // unrecorded
    Date.now(); // unrecorded
    Temporal.Now.instant(); // unrecorded
    await fetch("data:,text"); // unrecorded
  };
  assert.deepEqual(await payAfter(t, draw), { paid: true, failed: false, reported: marked("unrecorded") });
});
