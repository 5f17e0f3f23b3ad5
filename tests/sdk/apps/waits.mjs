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

let taken = Promise.resolve();
function limited(work) {
  const result = taken.then(work);
  taken = result.catch(() => {});
  return result;
}
app.task("holder", async (ctx) => {
  await ctx.race({ work: limited(() => ctx.signal("never")), timer: ctx.sleep(10) });
  await ctx.step("lost", () => appendFileSync(`${process.env.D}/lost`, ""));
  await ctx.signal("never");
});
app.task("victim", (ctx) => limited(() => ctx.step("work", () => "done")));
app.serve();
