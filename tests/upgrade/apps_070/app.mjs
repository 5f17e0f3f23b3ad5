// app.py in JavaScript, written for SDK 0.7.0. Do not adapt it to newer releases.
import { appendFileSync, readFileSync } from "node:fs";
import { App, Fail, RetryAfter, undo } from "holdfast-sdk";

const app = new App({ defaults: "0.7" });

function act(task, what, number) {
  if (number >= Number(readFileSync(`${process.env.EFFECTS}.limit`, "utf8"))) throw new RetryAfter(300);
  appendFileSync(process.env.EFFECTS, `${task} ${what} ${number}\n`);
}

const options = { capability: "idempotency_key", retention: "23h", timeout: "60s" };
const post = app.tool("ts_post", options, (op, { task, what, number }) => act(task, what, number));
const letter = app.task("ts_letter", async (ctx, { task, turn }) => {
  await ctx.call("send", post, { task, what: "send", number: -1 }, { undo: undo(post, { task, what: "recall", number: turn }) });
});

app.task("ts_export", (ctx, { n }) =>
  ctx.step("parts", async () => {
    for (let part = ctx.progress() ?? 0; part < n; part++) {
      act(ctx.taskId, "part", part);
      await ctx.saveProgress(part + 1);
    }
    return "done";
  }),
);
app.task("ts_campaign", { rollbackOn: "failure" }, async (ctx, { n }) => {
  for (let turn = n - 1; turn >= 0; turn--) await ctx.child(`letter:${turn}`, letter, { task: ctx.taskId, turn });
  throw new Fail("withdrawn");
});

app.serve({ connect: true });
