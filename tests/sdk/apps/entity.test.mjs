// The tests of test_entity_runner.py in JavaScript.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { App, Fail, undo } from "holdfast-sdk";
import { eachCrash, replay, Runner } from "holdfast-sdk/testing";

const app = new App();
const outage = new Set([-1]);
const input = { parse: (entry) => (assert.equal(typeof entry.cents, "number"), entry) };
const account = app.entity("account", { keyBy: "/id", initial: [], input }, async (ctx, state, { cents }) => {
  state.push(cents);
  await ctx.sleep("1s");
  if (outage.has(cents)) throw new Fail("unavailable");
  await ctx.step(`entry ${state.length}`, () => null);
  return state;
});
const deposit = app.task("deposit", (ctx) => ctx.child("book", account, { id: "a", cents: 30 }));

const outcome = async (run) => (await run).result().catch((error) => error.failure.reason);

function declare(body, options) {
  const own = new App();
  return [new Runner(own), own.entity("it", { keyBy: "/id", initial: 0, ...options }, body)];
}

test("runner: each key applies its events once and in order at every crash point", async () => {
  for (const runner of eachCrash(app)) {
    for (const [cents, id] of [7, "b", "7"].entries()) await runner.start(account, { id, cents });
    await runner.advance("1m");
    assert.deepEqual([7, "b", "c"].map((key) => runner.entityState(account, key)), [[0, 2], [1], []]);
  }
});

test("runner: a failure stops the key until it is retried or skipped", async () => {
  const runner = new Runner(app);
  const book = (cents, id = "a") => runner.start(account, { id, cents });
  runner.setEntityState(account, "a", [1]);
  assert.equal(await outcome(book("many")), "invalid_input");
  assert.equal(await outcome(book(1, null)), "invalid_key");
  await (await book(9)).cancel();
  outage.add(20);
  const [first, second, third] = [await book(20), await book(-1), await book(3)];
  await assert.rejects(third.result(), /task-4, which has failed/);
  assert.deepEqual(await outcome(book(5, "b")), [5]);
  outage.delete(20);
  await first.retry();
  assert.equal(await outcome(second), "failed");
  await second.skip();
  assert.deepEqual(await third.result(), [1, 20, 3]);
  await second.retry();
  assert.equal(await outcome(second), "superseded");
  assert.deepEqual(await outcome(book(4)), [1, 20, 3, 4]);
  await replay(app, third.history());
  await assert.rejects(replay(app, { ...third.history(), entity: undefined }), /has no state/);
});

test("runner: a parent waits while its child stops a key", async () => {
  const runner = new Runner(app);
  outage.add(30);
  const [cancelled, skipped, retried] = [await runner.start(deposit), await runner.start(deposit), await runner.start(deposit)];
  await assert.rejects(cancelled.result(), /task-1:book has failed/);
  await cancelled.cancel();
  await runner.advance("1m");
  await skipped.calls.get("book").child.skip();
  assert.equal(await outcome(skipped), "child_failed");
  await runner.advance("1m");
  outage.delete(30);
  const { child } = retried.calls.get("book");
  await child.retry();
  assert.deepEqual(await retried.result(), [30]);
  await assert.rejects(child.retry(), /already applied/);
});

test("runner: the state keeps its types, under the key of a record", async () => {
  const options = { keyBy: "key", initial: { at: new Date(0), n: 1n } };
  const [runner, entity] = declare((_, { at, n }) => ({ at: new Date(at.getTime() + 1), n: n * 2n }), options);
  for (const key of [true, "true"]) await runner.start(entity, {}, { record: { key } });
  assert.deepEqual(runner.entityState(entity, true), { at: new Date(2), n: 4n });
});

test("runner: only a state that the next event can read is stored", async () => {
  const bodies = [[() => {}, "invalid_result"], [() => ({}), "invalid_result"], [(ctx) => ctx.continueAsNew({}), "invalid_use"]];
  for (const [body, reason] of bodies) {
    const [runner, entity] = declare(body, { initial: { cents: 0 }, state: input });
    assert.equal(await outcome(runner.start(entity, { id: 1 })), reason);
    assert.deepEqual(runner.entityState(entity, 1), { cents: 0 });
  }
  assert.throws(() => declare(() => 1, { keyBy: undefined }), /needs keyBy/);
});

test("runner: the state of an earlier deployment gets stable defaults or is refused", async () => {
  const seen = new Set();
  const options = { initial: { cents: 0 }, state: { parse: (state) => ({ tag: randomUUID(), ...input.parse(state) }) } };
  const [runner, entity] = declare(async (ctx, state) => (seen.add(state.tag), await ctx.sleep("1s"), state), options);
  assert.deepEqual([(await outcome(runner.start(entity, { id: 1 }))).tag], [...seen]);
  runner.setEntityState(declare(() => 1)[1], 2, "text");
  assert.equal(await outcome(runner.start(entity, { id: 2 })), "invalid_state");
});

test("runner: a schema cannot drop a stored value", async () => {
  const [runner, entity] = declare((_ctx, state) => state, { initial: { cents: 0 }, state: { parse: ({ cents = 0 }) => ({ cents }) } });
  runner.setEntityState(declare(() => 1)[1], 1, { balance: 5 });
  runner.setEntityState(declare(() => 1)[1], 2, { balance: null });
  assert.equal(await outcome(runner.start(entity, { id: 1 })), "invalid_state");
  assert.deepEqual(await outcome(runner.start(entity, { id: 2 })), { cents: 0 });
});

test("runner: a nested field is not dropped", async () => {
  const own = new App();
  const entity = own.entity("it", { keyBy: "/id", initial: [], state: { parse: (items) => items.map(() => ({})) } }, (_ctx, state) => state);
  const runner = new Runner(own);
  runner.setEntityState(declare(() => 1)[1], 1, [{ renamed: 5 }]);
  assert.equal(await outcome(runner.start(entity, { id: 1 })), "invalid_state");
});

test("runner: an event is undone, or holds a retry", async () => {
  for (const [undoes, ...expected] of [[true, "succeeded", 70], [false, "running", 100]]) {
    const own = new App();
    const wallet = own.entity("wallet", { keyBy: "/id", initial: 100 }, (_ctx, state, { cents }) => state + cents);
    const refund = { id: 1, cents: 30 };
    let closed = true;
    const order = own.task("order", async (ctx) => {
      await ctx.child("debit", wallet, { id: 1, cents: -30 }, undoes ? { undo: undo(wallet, refund) } : {});
      if (closed && !undoes) await ctx.child("refund", wallet, refund);
      if (closed) throw new Fail("closed");
      await ctx.call("ship", "ship");
    });
    const runner = new Runner(own, { tools: { ship: () => null } });
    const run = await runner.start(order);
    assert.equal(runner.entityState(wallet, 1), 100);
    closed = false;
    await run.retry({ fromStep: "debit" });
    assert.deepEqual([run.status, runner.entityState(wallet, 1)], expected);
  }
});
