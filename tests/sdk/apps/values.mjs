// A task that passes its input along every path that a value can take.
import { App } from "holdfast-sdk";

export const app = new App();
const mirror = app.tool("mirror", { timeout: "60s", maxResponseBytes: 800_000 }, (_op, request) => request);
const inner = app.task("inner", (_ctx, input) => input);

export const paths = app.task("paths", async (ctx, input) => {
  const seen = [await ctx.step("step", () => input), await ctx.call("call", mirror, input)];
  seen.push(await ctx.child("child", inner, input), await ctx.signal("value"));
  return [input, ...seen];
});
app.serve();
