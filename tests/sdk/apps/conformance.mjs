// The tasks of conformance.py in JavaScript.
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { App, CallFailed, Fail, NotSent, Rejected, RetryAfter, SignalTimeout } from "holdfast-sdk";

const app = new App();
const flag = (owner, name) => existsSync(`${process.env.D}/${owner.taskId}.${name}`);

function note(owner, text) {
  appendFileSync(`${process.env.D}/${owner.taskId}.notes`, `${text}\n`);
  return text;
}

async function hold(owner, signal) {
  note(owner, "hold");
  while (!flag(owner, "go")) {
    if (signal?.aborted) return note(owner, "aborted");
    await delay(50);
  }
}

async function act(op, { what, value }) {
  note(op, what);
  if (what === "reject" && !flag(op, "fixed")) throw new Rejected("declined", { data: { code: 7 } });
  if (what === "unsent" && op.attempt === 1) throw new NotSent();
  if (what === "raise" && op.attempt === 1) throw new Error("connection reset");
  if (what === "exit" && op.attempt === 1) process.exit(3);
  if (what === "slow") await hold(op);
  return { value, key: op.key };
}

const undo = app.tool("undo", { timeout: "60s" }, (op, { request, result }) =>
  note(op, `undo ${request.what} ${result.value}`),
);
const effect = app.tool("effect", { timeout: "60s", compensate: undo }, act);
app.tool("keyed", { capability: "idempotency_key", retention: "1h", timeout: "60s" }, act);
app.tool("hasty", { timeout: "1s" }, act);
const epoch = app.tool("epoch", { timeout: "60s" }, (op) => op.epoch);

app.task("call", (ctx, { tool, what }) => ctx.call("it", tool, { what, value: 5 }));

app.task("replay", async (ctx, { text }) => {
  console.log("stdout is mine");
  const draw = () => ctx.step("draw", () => note(ctx, "draw") && Math.random());
  const drawn = [await draw(), await draw()];
  const keys = Object.keys(await ctx.step("order", () => ({ zebra: "\0", a: 1 })));
  const value = [...drawn, ctx.uuid(), ctx.now().toISOString(), keys, text];
  ctx.emit("drawn", { value });
  await ctx.call("pay", effect, { what: "pay", value });
  await ctx.signal("go");
  return value;
});

app.task("flaky", async (ctx, { final, secret = "luck" }) => {
  function attempt() {
    note(ctx, "try");
    if (!flag(ctx, "fixed")) throw final ? new Fail("no use") : new Error(`bad ${secret}`);
    return "done";
  }
  await ctx.call("pay", effect, { what: "pay", value: await ctx.step("amount", Math.random) });
  return ctx.step("shaky", attempt, { retry: { attempts: 2, delay: "10ms" } });
});

app.task("broken", async (ctx, { how }) => {
  await ctx.step("before", () => note(ctx, "before"));
  if (how === "final") throw new Fail("no stock", { reason: "sold_out", data: [1] });
  if (how === "nested") await ctx.step("outer", () => ctx.sleep("1s"));
  if (how === "twice") await ctx.all([1, 2].map(() => ctx.call("pay", effect, { what: "pay" })));
  if (how === "large") await ctx.step("big", () => "x".repeat(17_000_000));
  if (how === "timeout") await ctx.step("slow", () => delay(60_000), { timeout: "50ms", retry: { attempts: 1 } });
  if (how === "tool") await ctx.call("typo", "efect");
  throw new RetryAfter("10ms", "kaput");
});

app.task("saga", async (ctx) => {
  await ctx.call("pay", effect, { what: "pay" });
  try {
    await ctx.call("ship", effect, { what: "reject" });
  } catch (error) {
    if (error instanceof CallFailed) await ctx.call("refund", effect, { what: "refund" });
    throw error;
  }
});

app.task("branches", async (ctx) => {
  const later = ctx.signal("go").then(() => ctx.call("b", effect, { what: "b" }));
  return (await ctx.all([ctx.call("a", effect, { what: "reject" }), later])).length;
});

app.task("signals", async (ctx) => {
  await ctx.signal("go");
  const got = [await ctx.signal("item"), await ctx.signal("item")];
  got.push(
    await ctx.signal("item", { timeout: "100ms" }).catch((error) => error instanceof SignalTimeout && "timeout"),
  );
  got.push((await ctx.race({ item: ctx.signal("item"), timer: ctx.sleep("100ms") })).key);
  await ctx.step("mark", () => note(ctx, "raced"));
  const { key, value } = await ctx.race({ other: ctx.signal("other"), item: ctx.signal("item") });
  return [...got, [key, value]];
});

app.task("interleaved", async (ctx) => {
  let order = "";
  async function branch(name) {
    for (let i = 0; i < 4; i++) {
      await ctx.step("work", () => delay(Math.random() * 30));
      order += name;
    }
  }
  await Promise.all([..."abc"].map(branch));
  await ctx.call("report", effect, { what: order });
  await ctx.signal("go");
  return order;
});

app.task("overlap", async (ctx) => {
  await ctx.all([ctx.step("hold", () => hold(ctx)), ctx.call("pay", effect, { what: "pay" })]);
});

app.task("beside", async (ctx, { what }) => {
  const step = ctx.step("hold", () => hold(ctx));
  const start = {
    call: () => ctx.call("pay", effect, { what: "pay" }),
    child: () => ctx.child("child", square, { n: 2 }),
    signal: () => ctx.signal("go"),
    timer: () => ctx.sleep("100ms"),
  };
  const { key } = await ctx.race({ first: start[what](), timer: ctx.sleep("60s") });
  await ctx.step("mark", () => note(ctx, key));
  await step;
  return key;
});

app.task("interrupted", async (ctx) => {
  const { key, value } = await ctx.race({
    step: ctx.step("hold", (signal) => hold(ctx, signal)),
    signal: ctx.signal("go"),
  });
  return [key, value];
});

app.task("epochs", async (ctx) => {
  const epochs = [];
  for (let n = 0; n < 5; n++) epochs.push(await ctx.call(`call:${n}`, epoch, {}));
  return epochs;
});

app.task("escalate", async (ctx) => {
  return (await ctx.race({ paid: ctx.call("it", effect, { what: "raise" }).detach(), gave_up: ctx.signal("go") })).key;
});

function parse(input) {
  if (!Number.isInteger(input.n)) throw new Error("n: not an integer");
  return input;
}

const square = app.task("square", { input: { parse } }, async (_ctx, { n }) => {
  await delay(1);
  if (n < 0) throw new Fail("negative");
  return n * n;
});

app.task("parent", async (ctx, { numbers }) => {
  await ctx.spawn("free", square, { n: -1 });
  return (await ctx.all(numbers.map((n) => ctx.child(`c${n}`, square, { n })))).reduce((a, b) => a + b);
});

app.task("changing", async (ctx) => {
  const patched = flag(ctx, "patch") && ctx.patched("audit");
  await ctx.step(flag(ctx, "step") ? "second" : "first", () => 1);
  await ctx.call(flag(ctx, "name") ? "charge" : "pay", effect, { what: "pay", value: flag(ctx, "request") });
  await ctx.signal("go");
  return patched;
});

app.task("chain", async (ctx, { length }) => {
  note(ctx, "entered");
  let total = 0;
  for (let n = 0; n < length; n++) {
    total += (await ctx.step("read", () => "x".repeat(10_000))).length;
    total += (await ctx.call(`call:${n}`, effect, { what: "call", value: n })).value;
  }
  await ctx.signal("go");
  return total;
});

app.task("bulk", async (ctx) => {
  for (let n = 0; n < 150; n++) ctx.emit("tick", { n });
  return (await ctx.all([1, 2, 3, 4].map(() => ctx.step("big", () => "x".repeat(500_000))))).join("").length;
});

async function held(ctx) {
  await ctx.step("hold", (signal) => hold(ctx, signal));
  return ctx.step("after", () => note(ctx, "after"));
}

app.task("held", held);
app.task("impatient", { timeout: "1s" }, held);
app.task("poison", () => process.exit(3));

const waiting = [];
app.task("crowd", (ctx) =>
  ctx.step(
    "meet",
    () =>
      new Promise((resolve) => {
        if (waiting.push(resolve) >= 1000) for (const release of waiting) release();
      }),
  ),
);

app.task("forgetful", async (ctx) => {
  const attempt = (name) => {
    if (!flag(ctx, name)) throw new Error(note(ctx, `${name} failed`));
    note(ctx, name);
  };
  const shaky = (name) => ctx.step(name, () => attempt(name), { retry: { attempts: 1000, delay: "100ms", maxDelay: "100ms" } });
  await Promise.race([shaky("raced"), ctx.sleep(0)]);
  shaky("detached").detach();
  ctx.step("first", () => note(ctx, "first"));
  shaky("second");
  return "returned";
});

app.task("basket", async (ctx, { how, length, numbers = [] }) => {
  if (!numbers.length) await ctx.signal("go");
  const end = how === "sleep" ? ctx.sleep(0) : ctx.signal("checkout");
  for (let n = 0; n < length; n++) {
    const { key, value } = await ctx.race({ item: ctx.signal("item"), end });
    if (key === "end") return numbers;
    numbers.push(value);
  }
  ctx.call("unawaited", effect, { what: "link" });
  return ctx.continueAsNew({ how, length, numbers });
});

app.serve();
