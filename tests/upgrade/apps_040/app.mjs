// app.py in JavaScript, written for SDK 0.4.0. Do not adapt it to newer releases.
import { appendFileSync, existsSync } from "node:fs";
import { App, Rejected, undo } from "holdfast-sdk";
import { chatTask } from "holdfast-sdk/chat";

const app = new App();

function act(op, { what }) {
  if (existsSync(`${process.env.EFFECTS}.${op.taskId}.${what}`)) throw new Rejected("closed");
  appendFileSync(process.env.EFFECTS, `${op.taskId} ${what}\n`);
  return what;
}

const [pay, ship, revert] = ["pay", "ship", "undo"].map((name) => app.tool(`ts_${name}`, { timeout: "60s" }, act));

async function order(ctx, { park }) {
  if (park === "waiting") await ctx.signal("go");
  const name = await ctx.step("name", () => `pay-${ctx.runId}`);
  if (park === "undoing") {
    await ctx.call("reserve", pay, { what: "reserve" }, { undo: undo(revert, { what: "release" }) });
    await ctx.call(name, pay, { what: "pay" }, { undo: undo(revert, { what: "refund" }) });
  } else {
    await ctx.call(name, pay, { what: "pay" });
  }
  if (park === "continued") ctx.continueAsNew({ park: "waiting" });
  return ctx.call("ship", ship, { what: "ship" });
}

app.task("ts_order", order);
app.task("ts_queue", { keyBy: "/key", ordered: true }, order);

chatTask(app, "ts_chat", async (ctx, turn) => {
  turn.say(turn.text.toUpperCase());
  if (turn.text === "b") await ctx.signal("go");
  await ctx.call("note", pay, { what: turn.history.map((past) => past.text + past.note).join("") + turn.text });
});

app.serve();
