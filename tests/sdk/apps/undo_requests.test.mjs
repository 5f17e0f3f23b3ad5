// The counterpart of test_undo_requests.py.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App, undo } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

let ids = 0;
const input = { parse: ({ id = ids++ }) => (Number.isInteger(id) ? { id } : assert.fail("id is no integer")) };

async function start(task) {
  const app = new App();
  const shop = { charged: [], refunded: [] };
  shop.charge = app.tool("charge", (op, { id }) => shop.charged.push(id));
  shop.refund = app.tool("refund", { input }, (op, { id }) => shop.refunded.push(id));
  app.task("task", { input }, (ctx, payment) => task(ctx, payment, shop));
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
  for (let i = 0; i < 2; i++) await order.retry({ fromStep: "pack" });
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
