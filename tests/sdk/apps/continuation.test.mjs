// The tests of test_continuation_runner.py in JavaScript.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App, writeChunk } from "holdfast-sdk";
import { eachCrash, Runner } from "holdfast-sdk/testing";

function start(body) {
  const app = new App();
  return new Runner(app).start(app.task("task", body));
}

test("runner: replies, state and chunks span the links at every crash point", async () => {
  const app = new App();
  const talk = app.task("talk", async (ctx, { turn = 0 }) => {
    const request = await ctx.request("ask");
    if (request.payload === "stop") return turn;
    await ctx.step("say", () => writeChunk(request.payload));
    ctx.setState(turn + 1);
    request.reply(turn + 1);
    return ctx.continueAsNew({ turn: turn + 1 });
  });
  for (const runner of eachCrash(app)) {
    const run = await runner.start(talk);
    assert.deepEqual([await run.request("ask", "a"), await run.request("ask", "b"), run.state], [1, 2, 2]);
    assert.deepEqual(run.chunks, [
      { step: "say", data: "a" },
      { step: "say@2", data: "b" },
    ]);
    await run.signal("ask", "stop");
    assert.equal(await run.result(), 2);
  }
});

test("runner: misuse fails the run", async () => {
  const bodies = {
    invalid_use: (ctx) => (async () => ctx.continueAsNew())().catch(() => null),
    step_failed: (ctx) => ctx.step("leave", () => ctx.continueAsNew()),
    invalid_result: (ctx) => ctx.continueAsNew([1]),
  };
  for (const [reason, body] of Object.entries(bodies))
    await assert.rejects((await start(body)).result(), (error) => error.failure.reason === reason);
});
