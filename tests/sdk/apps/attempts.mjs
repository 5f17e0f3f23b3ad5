// The tasks of attempts.py. block() ignores the step's AbortSignal.
import { once } from "node:events";
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { App, undo } from "holdfast-sdk";

const app = new App();

async function block(taskId, text) {
  const note = () => appendFileSync(`${process.env.D}/${taskId}.notes`, `${text}\n`);
  for (note(); !existsSync(`${process.env.D}/${taskId}.go`); note()) await setTimeout(20);
  return process.pid;
}

const slow = app.tool("slow", (op) => block(op.taskId, `call ${op.attempt}`));
const pay = app.tool("pay", { approval: "required" }, () => 1);
const hook = app.task("hook", (ctx, failed) => [failed.task_id, failed.handler, failed.input, failed.failure.reason]);

app.task("job", { timeout: "2s", maxAttempts: 2, retryMs: 10, onFailure: hook }, (ctx) =>
  block(ctx.taskId, `${ctx.attempt} ${ctx.isLastAttempt}`),
);
app.task("hung", (ctx) =>
  ctx.step("work", () => block(ctx.taskId, process.pid), { retry: { attempts: 2, delay: "1ms" }, timeout: "1s" }),
);
app.task("neighbour", (ctx) =>
  Promise.all([ctx.call("slow", slow, {}), ctx.step("work", () => block(ctx.taskId, "step"))]),
);
app.task("long", (ctx, { timeout }) => ctx.step("work", () => block(ctx.taskId, "step"), timeout ? { timeout } : {}));
app.task("offer", async (ctx) => {
  const direct = ctx.call("direct", pay, {});
  const branch = async () => await ctx.call("branch", pay, {});
  const { key } = await ctx.race({ branch, direct, signal: ctx.signal("enough") });
  await direct;
  return key;
});
const release = app.tool("release", (op, { id }) => appendFileSync(`${process.env.D}/${id}.notes`, "released\n"));
app.task("undone", async (ctx) => {
  await ctx.call("slow", slow, {}, { undo: undo(release, { id: ctx.taskId }) });
  await ctx.rollback();
});
app.task("overdue", async (ctx) => {
  const id = ctx.taskId;
  const sibling = ctx.step("sibling", () => setTimeout(1200));
  try {
    await ctx.step("work", () => block(id, "step"), { retry: { attempts: 1 }, timeout: "400ms", undo: undo(release, { id }) });
  } catch {
    await (id === "rollback" ? ctx.rollback() : ctx.call("release", release, { id }));
  }
  await sibling;
});
const raced = app.task("raced", async (ctx, { id }) => {
  const work = ctx.step("work", () => block(id, "step"), id === "child" ? { undo: undo(release, { id }) } : {});
  await ctx.race({ work, enough: ctx.signal("enough") });
});
app.task("parent", async (ctx) => {
  await ctx.child("raced", raced, { id: ctx.taskId });
  await ctx.rollback();
});
app.task("numbered", { input: { parse: ({ id = crypto.randomUUID() }) => ({ id }) } }, (ctx, { id }) => ctx.step("read", () => id));
if (process.argv[2] === "background") {
  const worker = await app.connect();
  process.once("SIGTERM", () => worker.stop().then(() => console.log("shutting down")));
  await once(process.stdin, "data");
  console.log("connected:", worker.connected);
  await worker.stop("100ms");
  console.log("worker stopped");
} else {
  app.serve({ connect: true });
}
