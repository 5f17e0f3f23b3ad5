// jobs.py in JavaScript.
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, RetryAfter, TaskFailed } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

const app = new App();
const note = (taskId, text) => appendFileSync(`${process.env.D}/${taskId}.notes`, `${text}\n`);

function deliver(ctx) {
  note(ctx.taskId, `${ctx.attempt} ${ctx.isLastAttempt}`);
  throw new RetryAfter("1ms");
}

app.task("deliver", { maxAttempts: 3 }, deliver);
app.task("deliver_step", (ctx) => ctx.step("post", () => deliver(ctx), { retry: { attempts: 3 } }));

const PARTS = 6;

async function send(taskId, part) {
  note(taskId, part);
  while (existsSync(`${process.env.D}/${taskId}-${part}.hold`)) await sleep(20);
}

async function exportParts(ctx) {
  for (let part = ctx.progress() ?? 0; part < PARTS; part++) {
    if (ctx.shuttingDown) throw new RetryAfter(0);
    await send(ctx.taskId, part);
    await ctx.saveProgress(part + 1);
  }
  return "done";
}

async function flaky(ctx) {
  const done = ctx.progress()?.getTime() ?? 0;
  note(ctx.taskId, done);
  await ctx.saveProgress(new Date(done + 1)); // it keeps its type
  if (done < 2) throw new Error("503");
  return "done";
}

async function beat(ctx) {
  for (let part = 0; part < 25; part++) await sleep(100).then(() => ctx.saveProgress(part));
  return "done";
}

app.task("export", { maxAttempts: 1 }, exportParts);
app.task("export_step", (ctx) => ctx.step("parts", () => exportParts(ctx), { retry: { attempts: 1 } }));
app.task("flaky", { retryMs: 10 }, flaky);
app.task("flaky_steps", async (ctx) => {
  for (let i = 0; i < 2; i++) await ctx.step("parts", () => flaky(ctx), { retry: { delay: "10ms" } });
  await ctx.saveProgress("outside a step");
});
app.task("heartbeat", (ctx) => ctx.step("beat", () => beat(ctx), { timeout: "2s", retry: { attempts: 1 } }));

const reason = (handle) => handle.catch((error) => error.failure.reason);
const sleeper = app.task("sleeper", (ctx) => ctx.sleep("1h"));

app.task("stop_step", async (ctx) => {
  const work = ctx.step("upload", async (signal) => {
    note(ctx.taskId, "began");
    while (!signal.aborted) await sleep(20);
    await sleep(500);
    note(ctx.taskId, "stopped");
  });
  await ctx.race({ work, watch: ctx.step("watch", () => sleep(200)) });
  await ctx.cancel(work);
  await ctx.step("clean", () => note(ctx.taskId, "cleaned"));
  await ctx.sleep("1ms");
  return reason(work);
});

app.task("stop_children", async (ctx) => {
  const late = ctx.child("late", sleeper, {}, { deadline: "300ms", labels: { part: "7" } });
  const [started, unstarted] = [ctx.child("started", sleeper), ctx.child("unstarted", sleeper)];
  await ctx.cancel(unstarted);
  const expired = await reason(late);
  await ctx.cancel(late, started);
  return `${expired} ${await reason(started)} ${await reason(unstarted)}`;
});

const cleanUp = app.task("clean_up", (_ctx, failed) => note("stop_hooked", failed.failure.reason));
const hooked = app.task("hooked", { onFailure: cleanUp, hookOnCancel: true }, (ctx) => ctx.sleep("1h"));

app.task("stop_hooked", async (ctx) => {
  const child = ctx.child("hooked", hooked);
  await ctx.sleep("1m");
  await ctx.cancel(child);
  return "done";
});

app.task("report", (ctx) => (ctx.scheduledAt ? String(ctx.scheduledAt / 1000) : "unscheduled"));

const worker = app.task("worker", async (ctx) => {
  await ctx.signalTask("hello", "boss", "hired", ctx.taskId);
  await ctx.sleep("1h");
});

app.task("boss", async (ctx) => {
  const child = ctx.child("worker", worker);
  const taskId = await ctx.signal("hired");
  await ctx.cancelTask("fire", taskId);
  return `${await reason(child)} ${await reason(ctx.signalTask("late", taskId, "hired"))} ${await reason(ctx.cancelTask("nobody", "nobody"))}`;
});

app.serve({ connect: process.argv.length === 2 });

for (const name of process.argv.slice(2)) {
  const run = await new Runner(app).start(app.tasks.get(name), {}, { taskId: name });
  console.log(await run.result().catch((error) => (error instanceof TaskFailed ? "failed" : error)));
}
