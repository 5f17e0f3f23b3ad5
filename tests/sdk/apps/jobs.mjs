// jobs.py in JavaScript.
import { appendFileSync } from "node:fs";
import { App, RetryAfter, TaskFailed } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

const app = new App({ defaults: "0.7" });
const note = (taskId, text) => appendFileSync(`${process.env.D}/${taskId}.notes`, `${text}\n`);

function deliver(ctx) {
  note(ctx.taskId, `${ctx.attempt} ${ctx.isLastAttempt}`);
  throw new RetryAfter("1ms");
}

app.task("deliver", { maxAttempts: 3 }, deliver);
app.task("deliver_step", (ctx) => ctx.step("post", () => deliver(ctx), { retry: { attempts: 3 } }));

app.serve({ connect: process.argv.length === 2 });

for (const name of process.argv.slice(2)) {
  const run = await new Runner(app).start(app.tasks.get(name), {}, { taskId: name });
  console.log(await run.result().catch((error) => (error instanceof TaskFailed ? "failed" : error)));
}
