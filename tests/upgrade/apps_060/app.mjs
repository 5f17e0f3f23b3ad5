// app.py in JavaScript, written for SDK 0.6.0. Do not adapt it to newer releases.
import { appendFileSync, existsSync } from "node:fs";
import { App } from "holdfast-sdk";

const app = new App({ defaults: "0.6" });

function act(task) {
  if (existsSync(`${process.env.EFFECTS}.outage`)) throw new Error("unavailable");
  appendFileSync(process.env.EFFECTS, `${task}\n`);
  return task;
}

const pay = app.tool("ts_pay", { capability: "idempotency_key", retention: "23h", timeout: "60s" }, (op) => act(op.taskId));
const photo = app.task("ts_photo", async (ctx, { n }) => {
  await ctx.signal("go");
  return n;
});

app.task("ts_failing", (ctx) => ctx.step("act", () => act(ctx.taskId)));
app.task("ts_paying", (ctx, request) => ctx.call("pay", pay, request));
app.task("ts_album", (ctx) => ctx.all(Array.from({ length: 20 }, (_, n) => ctx.child(`photo:${n}`, photo, { n }))));

app.serve({ connect: true });
