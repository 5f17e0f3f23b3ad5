// The counterpart of test_replay.py.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { App } from "holdfast-sdk";
import { eachCrash, replay, Runner } from "holdfast-sdk/testing";

const tools = { act: () => "ok" };
function appOf(task) {
  const app = new App();
  app.task("task", task);
  return app;
}
const start = (task) => new Runner(appOf(task), { tools }).start("task");
const resultOf = async (task) => (await start(task)).result();

test("a loser starts nothing, however it is composed", async () => {
  const forms = [
    (_ctx, ship) => ship(),
    (_ctx, ship) => ship,
    (ctx, ship) => ctx.all([ship(), ctx.sleep("9h")]),
    (ctx, ship) => ctx.race({ ship: ship(), never: ctx.signal("never") }),
  ];
  for (const form of forms) {
    const app = appOf(async (ctx) => {
      const ship = async () => {
        await ctx.signal("approved");
        await ctx.call("ship", "act");
      };
      await ctx.race({ shipped: form(ctx, ship), expired: ctx.sleep("1h") });
      await ctx.call("refund", "act");
      await ctx.signal("closed");
      return ctx.signal("approved");
    });
    for (const runner of eachCrash(app, { tools })) {
      const order = await runner.start("task");
      await runner.advance("2h");
      await order.signal("approved", 7);
      await order.signal("closed");
      assert.equal(await order.result(), 7);
      assert.deepEqual([...order.calls.keys()], ["refund"]);
    }
  }
});

test("a loser that is awaited again continues, and the earliest result wins", async () => {
  const result = await resultOf(async (ctx) => {
    const call = ctx.call("pay", "act");
    const work = (async () => {
      await ctx.sleep("150m");
      return ctx.call("ship", "act");
    })();
    const timer = ctx.sleep("1h");
    await ctx.race({ work, timer });
    await ctx.race({ work, timer: ctx.sleep("1h") });
    return [await work, (await ctx.race({ timer, call })).key];
  });
  assert.deepEqual(result, ["ok", "call"]);
});

test("a signal wait that lost Promise.race() takes no signal until it is awaited again", async () => {
  for (const first of ["race", "any"]) {
    const app = appOf(async (ctx) => {
      const kept = ctx.signal("kept");
      await Promise[first]([ctx.signal("item"), kept, ctx.sleep("1h")]);
      await Promise[first]([ctx.sleep("1h").then(String), ctx.signal("item")]);
      await ctx.signal("go");
      return [await Promise[first]([ctx.signal("item"), ctx.sleep("1h")]), await kept];
    });
    for (const runner of eachCrash(app)) {
      const task = await runner.start("task");
      await runner.advance("3h");
      for (const [n, name] of ["item", "kept", "go"].entries()) await task.signal(name, n + 1);
      assert.deepEqual(await task.result(), [1, 2]);
    }
  }
});

test("foreign timers work", async () => {
  for (const ms of [10, 3_600_000]) {
    const result = await resultOf(async (ctx) => {
      await Promise.race([ctx.signal("approve"), delay(ms, null, { ref: ms < 1000 })]);
      return ctx.call("remind", "act");
    });
    assert.equal(result, "ok");
  }
});

test("a step has its caller's storage, and its failure keeps class, code and cause", async () => {
  const tenant = new AsyncLocalStorage();
  class CardError extends Error {
    code = "no_funds";
  }
  const charge = () => {
    throw new CardError("declined", { cause: new Error(tenant.getStore()) });
  };
  const failure = await resultOf((ctx) =>
    tenant.run("acme", () => ctx.step("charge", charge, { retry: { attempts: 1 } })).catch((error) => error.failure),
  );
  assert.deepEqual([failure.type, failure.code, failure.cause.detail], ["CardError", "no_funds", "Error: acme"]);
});

test("a guard can be removed but older code diverges", async () => {
  const version = (guard) => async (ctx) => {
    if (guard(ctx)) await ctx.step("fraud", () => 1);
    await ctx.signal("approve");
  };
  const history = (await start(version((ctx) => ctx.patched("fraud")))).history();
  for (const journal of [history.journal, history.journal.slice(0, 1)]) {
    await replay(appOf(version(() => true)), { ...history, journal });
    await assert.rejects(replay(appOf(version(() => false)), { ...history, journal }), /fraud/);
  }
});

test("a null field may be added but an amount may not change", async () => {
  const version = (request) => (ctx) => ctx.call("pay", "act", request);
  const history = (await start(version({ cents: 5 }))).history();
  await replay(appOf(version({ cents: 5, note: null })), history);
  await assert.rejects(replay(appOf(version({ cents: 6 })), history), /different request\.cents/);
});
