// fleet.py in JavaScript.
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App } from "holdfast-sdk";

const app = new App();
const { D, PREFIX } = process.env;

async function hold(taskId) {
  appendFileSync(`${D}/${taskId}.notes`, "began\n");
  while (!existsSync(`${D}/${taskId}.go`)) await sleep(50);
  appendFileSync(`${D}/${taskId}.notes`, "returned\n");
  return process.pid;
}

const send = app.tool(`${PREFIX}_send`, { timeout: "2m" }, (op) => hold(op.taskId));
app.task(`${PREFIX}_step`, async (ctx) => {
  await ctx.step("first", () => 1);
  return ctx.step("hold", () => hold(ctx.taskId));
});
app.task(`${PREFIX}_call`, (ctx) => ctx.call("send", send, {}));
app.serve({ connect: true });
