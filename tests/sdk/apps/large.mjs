// The tasks and checks of large.py in TypeScript's SDK.
import assert from "node:assert/strict";
import { App, Client } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

const app = new App();
const mirror = app.tool("mirror", { timeout: "2m" }, (_op, request) => request);
const inflate = app.tool("inflate", { timeout: "2m" }, (_op, { size }) => "x".repeat(size));
const echo = app.task("echo", async (_ctx, input) => input);
const tour = app.task("tour", async (ctx, input) => {
  if (input.last) return { text: input.text };
  const text = await ctx.step("copy", () => input.text);
  const value = await ctx.child("echo", echo, await ctx.call("mirror", mirror, { text }));
  assert.ok((await ctx.signal("photo")) === value.text);
  return ctx.continueAsNew({ ...value, last: true });
});
app.task("fetch", async (ctx, input) => (await ctx.call("inflate", inflate, input)).length);

if (process.argv[2]) {
  const text = '"é'.repeat(process.argv[2] / 4);
  const run = await new Runner(app).start(tour, { text });
  await run.signal("photo", text);
  assert.ok((await run.result()).text === text);
  const client = new Client();
  const submission = await client.submit(tour, { text });
  await client.signal(submission.taskId, "photo", text);
  assert.ok((await submission.result()).text === text);
  await client.close();
} else app.serve();
