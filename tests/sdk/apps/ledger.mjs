// Tools that use the whole ledger. ledger.py is the same application.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { Accepted, App } from "holdfast-sdk";

const app = new App();
const seen = new Set();
app.onStart(() => seen.add("start"));
app.onStop(() => writeFileSync(`${process.env.D}/stopped`, ""));
app.middleware((invocation, proceed) => (seen.add(invocation.kind), proceed()));

const lookup = (op, { account }) => ({ remote: op.remoteId, account, epoch: op.epoch > 0, text: 'a\0"\ud83d' });
const order = app.tool("order", { capability: "query", lookup }, (op, { account }) => new Accepted(`r${account}`));
const echo = app.tool("echo", () => ({ "\0": '\\"\ud83d😀' }));
const broken = app.tool("broken", { capability: "safe_to_repeat", maxAttempts: 1 }, () => BigInt("boom"));

const options = { capability: "query", timeout: "1s", absentIsFinalAfterMs: 1, lookup: () => null };
const stuck = app.tool("stuck", options, (op) => {
  const first = `${process.env.D}/first`;
  if (op.attempt > 1) return { first_is_alive: existsSync(`/proc/${readFileSync(first)}`) };
  writeFileSync(first, String(process.pid));
  return new Promise(() => {});
});
const empty = app.tool("empty", { capability: "query", lookup: (op, { value }) => value }, () => new Accepted());
app.task("empties", (ctx) => ctx.all([[], false, {}, "", 0].map((value, n) => ctx.call(`c${n}`, empty, { value }))));
app.task("absent", (ctx) => ctx.call("stuck", stuck));

app.task("ledger", async (ctx, input) => {
  const account = await ctx.step("keep", () => input.account);
  const { text, ...found } = await ctx.call("order", order, { account });
  const lossy = await ctx.step("lossy", () => ({ reply: new Response("") })).then(String, String);
  if (!lossy.includes("reply is a Response")) return lossy;
  const same = text === 'a\0"\ud83d' && (await ctx.call("echo", echo))["\0"] === '\\"\ud83d😀';
  const boom = (await ctx.call("broken", broken).then(String, String)).includes("boom");
  return { found, same, boom, seen: [...seen].sort() };
});
app.serve();
