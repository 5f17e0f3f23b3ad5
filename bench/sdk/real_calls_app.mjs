// The tasks of bench/real_calls.py: real_calls_app.mjs SDK_ENTRY_POINT
import { DURATIONS_MS, realCall } from "../drivers/real_call.mjs";

const { App } = await import(process.argv[2]);
const app = new App();

for (const kind of Object.keys(DURATIONS_MS)) {
  const options = { capability: "idempotency_key", retention: "23h", maxInFlight: 1000 };
  const tool = app.tool(kind, options, (/** @type {unknown} */ _op, /** @type {{ n: number }} */ { n }) => realCall(kind, n));
  app.task(`${kind}3`, { maxInFlight: 1000 }, async (/** @type {import("../../sdk/typescript/src/context.js").Context} */ ctx) => {
    for (let n = 0; n < 3; n++) await ctx.call(`c${n}`, tool, { n, order: ctx.taskId });
  });
}
app.serve();
