// The tasks of keyed_events.py in JavaScript.
import { setTimeout as delay } from "node:timers/promises";
import { App, SignalTimeout } from "holdfast-sdk";

const app = new App();

app.task("typescript-pay", async (ctx, { key, count, timeout }) => {
  const numbers = [];
  while (numbers.length < count) numbers.push((await ctx.event("paid", key, { timeout })).n);
  return numbers;
});

app.task("typescript-busy", async (ctx, { key, timeout }) => {
  const work = ctx.step("work", (signal) => delay(600_000, null, { signal }));
  try {
    await ctx.race({ work, paid: ctx.event("paid", key, { timeout }) });
    return "paid";
  } catch (error) {
    if (error instanceof SignalTimeout) return "timeout";
    throw error;
  }
});

app.task("typescript-cart", async (ctx, input) => [input.n, (await ctx.signal("item")).n, (await ctx.signal("item")).n]);

app.serve();
