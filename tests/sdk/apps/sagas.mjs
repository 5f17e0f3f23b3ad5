// The tasks of sagas.py in TypeScript's SDK.
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, CallFailed, Rejected, undo } from "holdfast-sdk";

const app = new App();
const fault = (id, name) => existsSync(`${process.env.D}/${id}.${name}`);
const note = (id, what) => appendFileSync(`${process.env.D}/${id}.effects`, `${what}\n`);

function parse(request) {
  if (typeof request.id !== "string") throw new TypeError("the ID is no string");
  return request;
}

const [release, charge, ship, apologize] = ["release", "charge", "ship", "apologize"].map((name) =>
  app.tool(name, { input: { parse } }, (op, { id }) => {
    if (fault(id, `refuse-${name}`)) throw new Rejected("refused");
    note(id, name);
    return name === "charge" ? { id: `payment-${id}` } : undefined;
  }),
);

function refundPayment(paymentId) {
  const id = paymentId.slice("payment-".length);
  if (fault(id, "refuse-refund")) throw new Rejected("refused");
  note(id, "refund");
}

const refund = app.tool("refund", (op) => refundPayment(op.undone.result.id));

async function reserve(id) {
  note(id, "reserve");
  if (fault(id, "crash")) process.exit(1);
  if (!fault(id, "hold")) return;
  while (fault(id, "hold")) await sleep(20);
  note(id, "reserved");
}

async function order(ctx) {
  const id = ctx.taskId;
  await ctx.step("reserve", () => reserve(id), { undo: undo(release, { id }) });
  await ctx.call("charge", charge, { id }, { undo: undo(refund) });
  await ctx.call("ship", ship, { id });
}
app.task("order", order);

app.task("polite", async (ctx) => {
  try {
    await order(ctx);
  } catch (error) {
    if (!(error instanceof CallFailed)) throw error;
    await ctx.rollback();
    await ctx.call("apologize", apologize, { id: ctx.taskId });
  }
});

app.task("parallel", async (ctx) => {
  void ctx.step("reserve", () => reserve(ctx.taskId), { undo: undo(release, { id: ctx.taskId }) });
  if (fault(ctx.taskId, "refuse-ship")) await ctx.call("ship", ship, { id: ctx.taskId });
  await ctx.rollback();
});

app.task("manual", async (ctx) => {
  const id = ctx.taskId;
  await ctx.step("reserve", () => reserve(id));
  try {
    await ctx.call("ship", ship, { id });
  } catch (error) {
    await ctx.step("release", async () => {
      note(id, "release");
      while (fault(id, "hold-release")) await sleep(20);
    });
    throw error;
  }
});

app.task("cleanup", async (ctx) => {
  const id = ctx.taskId;
  try {
    if (!fault(id, "effects")) throw new Error("transient");
    await ctx.call("ship", ship, { id });
  } catch (error) {
    await ctx.call("refund", apologize, { id });
    throw error;
  }
});

const unlock = app.tool("unlock", (op) => note(op.taskId, "unlock"));
const lock = app.tool("lock", { compensate: unlock }, (op) => note(op.taskId, "lock"));

app.task("locked", { rollbackOn: "failure" }, async (ctx) => {
  await ctx.call("lock", lock);
  await ctx.call("ship", ship, { id: ctx.taskId });
});

app.task("drifting", async (ctx) => {
  const id = ctx.taskId + (fault(ctx.taskId, "effects") ? "-b" : "");
  await ctx.step("reserve", () => reserve(id), { undo: undo(release, { id }) });
  await ctx.call("ship", ship, { id });
});

app.serve();
