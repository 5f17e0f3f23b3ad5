// A task that blocks its worker, and one that shares the worker with it.
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { App } from "holdfast-sdk";

const app = new App();
const begin = (taskId) => appendFileSync(`${process.env.D}/${taskId}.notes`, "began\n");
const released = (taskId) => existsSync(`${process.env.D}/${taskId}.go`);

async function match(taskId) {
  if (released(taskId)) return "ended";
  begin(taskId);
  await setTimeout(100); // so that the neighbour's code has run in between
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600_000);
}

async function poll(taskId) {
  for (begin(taskId); !released(taskId); ) await setTimeout(20);
}

const retry = { attempts: 100, delay: "0.1s", maxDelay: "0.1s" };
const spin = (ctx) => ctx.step("match", () => match(ctx.taskId), { timeout: "1s" });
const alert = app.task("alert", (ctx) => ctx.step("page", () => begin("alert")));
app.task("spin", spin);
app.task("spin_once", { maxAttempts: 1, onFailure: alert }, spin);
app.task("wait", { maxAttempts: 1 }, (ctx) => ctx.step("poll", () => poll(ctx.taskId), { timeout: "3s", retry }));
app.serve({ connect: true });
