// The counterpart of waits.py.
import { AsyncResource } from "node:async_hooks";
import { appendFileSync } from "node:fs";
import { App } from "holdfast-sdk";

const app = new App();
const outsideTimeout = AsyncResource.bind(setTimeout);

app.task("late", async (ctx) => {
  const outside = new Promise((resolve) => void outsideTimeout(resolve, 13_000));
  return (await ctx.race({ never: ctx.signal("never"), outside })).key;
});

const hang = () => new Promise(() => appendFileSync(`${process.env.D}/starts`, "x"));
app.task("hangs", (ctx) => ctx.step("hang", hang, { retry: { attempts: 1 } }));
app.serve();
