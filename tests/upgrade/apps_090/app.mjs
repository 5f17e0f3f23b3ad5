// app.py in JavaScript, written for SDK 0.9.0. Do not adapt it to newer releases.
import { appendFileSync, existsSync } from "node:fs";
import { App, CallFailed, Rejected, undo } from "holdfast-sdk";

const app = new App();

function act(task, what, Refusal = Rejected) {
  if (existsSync(`${process.env.EFFECTS}.${task}.${what}`)) throw new Refusal("closed");
  appendFileSync(process.env.EFFECTS, `${task} ${what}\n`);
  return what;
}

const [pay, ship, refund] = ["pay", "ship", "refund"].map((name) =>
  app.tool(`ts_${name}`, { timeout: "60s" }, (op, { what }) => act(op.taskId, what)),
);

app.task("ts_order", async (ctx, order) => {
  await ctx.step("draw", () => act(ctx.taskId, "draw", Error));
  await ctx.call("pay", pay, { what: "pay" }, order.undo ? { undo: undo(refund, { what: "refund" }) } : {});
  await ctx.step("pack", () => act(ctx.taskId, "pack", Error));
  let shipped;
  try {
    shipped = await ctx.call("ship", ship, { what: "ship" });
  } catch (error) {
    if (!(error instanceof CallFailed)) throw error;
    if (order.cleans) await ctx.step("ts_refund", () => act(ctx.taskId, "cleanup"));
    if (order.waits) await ctx.signal("go");
    throw error;
  }
  if (order.waits) await ctx.signal("go");
  return shipped;
});

app.serve();
