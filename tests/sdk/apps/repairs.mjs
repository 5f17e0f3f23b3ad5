// Tasks that an operator has to repair. repairs.py is the same application.
import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Fail } from "holdfast-sdk";

const app = new App();
const file = (name) => `${process.env.D}/${name}`;
const read = (name) => () => readFileSync(file(name), "utf8");
const note = (op, what) => appendFileSync(file(`${op.tenantId}.effects`), `${what}\n`);

const undo = app.tool("undo", { capability: "idempotency_key", retention: "1h", timeout: "5s" }, async (op, { request, result }) => {
  note(op, `undo ${request.what} ${result.id}`);
  while (existsSync(file(`hold-${request.what}`))) await sleep(50);
});
const resultSchema = { type: "object", required: ["id"], properties: { id: { type: "string" } } };
const act = app.tool("do", { compensate: undo, resultSchema }, (op, { what }) => {
  note(op, `do ${what}`);
  console.log("doing", what);
  if (what === "lost") throw new Error("connection reset");
  return { id: what.toUpperCase() };
});
const part = app.task("part", async (ctx) => void (await ctx.call("pay", act, { what: "pay" })));

async function order(ctx) {
  await ctx.call("reserve", act, { what: "reserve" });
  await ctx.child("part", part, {});
  await ctx.step("label", read("label"));
  await ctx.call("ship", act, { what: "ship" });
  if ((await ctx.signal("go")) === "fail") throw new Fail("refused");
}
app.task("order", order);
app.task("saga", { rollbackOn: "failure" }, order);

app.task("address", async (ctx) => {
  await ctx.call("pay", act, { what: "pay" });
  await ctx.step("before", read("address"));
  const street = await ctx.step("street", read("address"));
  await ctx.call("fee", act, { what: "fee" });
  if (street === "wrong") throw new Fail("no such street");
  await ctx.call("ship", act, { what: street });
});

app.task("doubt", async (ctx) => {
  const receipt = await ctx.call("pay", act, { what: "lost" });
  if ((await ctx.step("check", () => receipt.id)) !== "right") throw new Fail("wrong receipt");
  return receipt;
});

const fragile = app.task("fragile", async (ctx) => {
  if (!existsSync(file(`${ctx.tenantId}.fixed`))) throw new Fail("broken");
});
const middle = app.task("middle", async (ctx) => {
  await ctx.all([ctx.child("fragile", fragile, {}), ctx.signal("go", { timeout: Infinity })]);
});
app.task("top", async (ctx) => {
  await ctx.call("pay", act, { what: "pay" });
  await ctx.child("middle", middle, {});
});

app.task("talk", async (ctx) => {
  async function flaky() {
    console.log("in the step");
    await sleep(55);
    if (existsSync(file("tried"))) return { card: "4242", note: "plain-text" };
    writeFileSync(file("tried"), "");
    throw new Error("first attempt");
  }
  console.log("before");
  await ctx.step("flaky", flaky, { retry: { delay: "1ms" } });
  await ctx.call("pay", act, { what: "pay" });
  console.error("between", new Error("caught"));
  await ctx.signal("go");
  console.log("after");
});
app.serve();
