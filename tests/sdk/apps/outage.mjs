// outage.py in JavaScript. With an argument, it uses the test runner.
import { App, RetryAfter, StepFailed } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";

const app = new App();
const quick = { retry: { delay: "1ms", maxDelay: "1ms" } };
const tries = { step: 0, tool: 0, task: 0, busy: 0, broken: 0 };

function fail(name, times) {
  if (++tries[name] <= times) throw new Error("the disk is gone");
  return tries[name];
}

function busy() {
  throw ++tries.busy <= 4 ? new RetryAfter("1ms") : new Error("the disk is gone");
}

const look = app.tool("look", { capability: "safe_to_repeat" }, () => fail("tool", 5));

const patient = app.task("patient", { retryMs: 10 }, async (ctx) => {
  const step = await ctx.step("read", () => fail("step", 5), quick);
  const tool = await ctx.call("look", look, {});
  return step + tool + fail("task", 5);
});

const fallback = app.task("fallback", async (ctx) => {
  try {
    await ctx.step("read", busy, { retry: { attempts: 2, delay: "1ms" } });
  } catch (error) {
    if (error instanceof StepFailed) return tries.busy;
    throw error;
  }
});

const broken = app.task("broken", (ctx) => ctx.step("read", () => fail("broken", Infinity)));

app.serve();

for (const task of process.argv[2] ? [patient, fallback, broken] : []) {
  const run = await new Runner(app).start(task, {});
  console.log(await run.result().catch((error) => error.message));
}
