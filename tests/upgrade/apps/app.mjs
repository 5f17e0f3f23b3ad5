// app.py in JavaScript, written for SDK 0.2.0. Do not adapt it to newer releases.
import { appendFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { App } from "holdfast-sdk";

const app = new App();

function note(owner, what) {
  appendFileSync(process.env.EFFECTS, `${owner.taskId} ${what}\n`);
  return what;
}

const pay = app.tool("ts_pay", { timeout: "60s" }, (op, { what, receipt }) => {
  if (note(op, what) === "doubtful") throw new Error("connection reset");
  return receipt;
});

const child = app.task("ts_child", async (ctx, { wait }) => {
  await ctx.call("ship", pay, { what: "ship", receipt: [] });
  if (wait) await ctx.signal("go");
  return "shipped";
});

app.task("ts_order", async (ctx, order) => {
  const { park } = order;
  const drawn = await ctx.step("draw", () => note(ctx, "draw") && Math.random());
  const receipt = [drawn, ctx.uuid(), new Date(ctx.now()).toISOString(), order.note];
  const first = await ctx.race({ paid: ctx.call("pay", pay, { what: "pay", receipt }), late: ctx.sleep("30d") });
  let seen = null;
  if (park === "race") seen = (await ctx.race({ never: ctx.signal("never"), timer: ctx.sleep("10ms") })).key;
  if (park === "patched") {
    seen = [Boolean(process.env.CHANGED) && ctx.patched("added"), ctx.patched("released")];
    await ctx.step("guarded", () => null);
  }
  if (["child", "plain", "in_child"].includes(park)) seen = await ctx.child("child", child, { wait: park === "in_child" });
  if (park === "unknown") seen = await ctx.call("doubtful", pay, { what: "doubtful", receipt: [] });
  else if (park === "sleep") await ctx.sleep(order.sleep);
  else if (park === "in_race") seen = (await ctx.race({ go: ctx.signal("go"), late: ctx.sleep("30d") })).key;
  else if (!["in_child", "nowhere"].includes(park)) await ctx.signal("go");
  const again = await ctx.call("close", pay, { what: "close", receipt });
  if (order.hold) await ctx.signal("end");
  return [first.key, isDeepStrictEqual([first.value, again], [receipt, receipt]), seen];
});

app.serve();
