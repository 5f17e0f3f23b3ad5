// app.py in JavaScript, written for SDK 0.3.0. Do not adapt it to newer releases.
import { appendFileSync } from "node:fs";
import { App, Fail, writeChunk } from "holdfast-sdk";

const app = new App();

function note(owner, what) {
  appendFileSync(process.env.EFFECTS, `${owner.taskId} ${what}\n`);
  return what;
}

const refund = app.tool("ts_refund", { timeout: "60s" }, (op, { result }) => note(op, `refund ${result}`));
const pay = app.tool("ts_pay", { timeout: "60s", compensate: refund }, (op, { what }) => note(op, what));
const wire = app.tool("ts_wire", { timeout: "60s", approval: "required" }, (op, { what }) => note(op, what));

async function order(ctx, { park }) {
  const speak = (what) =>
    ctx.step(what, () => {
      writeChunk(note(ctx, what));
      return ctx.runId;
    });
  const firstRun = await speak("open");
  const seen = [await ctx.call("pay", pay, { what: "pay" })];
  ctx.setState("paid");
  if (park === "signals" || park === "backlog") {
    for (const name of ["item", "go", "item", "item", "item"]) seen.push(await ctx.signal(name));
  } else if (park === "event") {
    for (const key of ["late", "early"]) seen.push((await ctx.event("paid", `${ctx.taskId}-${key}`, { timeout: "30d" })).n);
  } else if (park === "approval") {
    seen.push(await ctx.call("wire", wire, { what: "wire" }));
  } else if (park === "stream") {
    const question = await ctx.request("ask");
    question.reply(`${question.payload}!`);
  } else if (park === "failed" && ctx.runId === firstRun) {
    throw new Fail("not yet");
  } else if (park === "rollback") {
    await ctx.signal("go");
    await ctx.call("ship", pay, { what: "ship" });
    throw new Fail("out of stock");
  }
  await speak("finish");
  return [...seen, await ctx.call("close", pay, { what: "close" })];
}

app.task("ts_order", order);
app.task("ts_saga", { rollbackOn: "failure" }, order);
app.serve();
