// A step that blocks the event loop, beside another run's call.
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { App } from "holdfast-sdk";

const app = new App();
const note = (taskId) => appendFileSync(`${process.env.D}/${taskId}.notes`, `${process.pid}\n`);
const released = (taskId) => existsSync(`${process.env.D}/${taskId}.go`);

const mail = app.tool("mail", async (op) => {
  for (note(op.taskId); !released("render"); ) await setTimeout(20);
  return process.pid;
});

function compute(taskId) {
  for (note(taskId); !released(taskId); ) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
  return process.pid;
}

app.task("welcome", (ctx) => ctx.call("mail", mail, {}));
app.task("render", { timeout: "5s" }, (ctx, options) => ctx.step("render", () => compute(ctx.taskId), options));
app.serve({ connect: true });
