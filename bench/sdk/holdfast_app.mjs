// holdfast_app.mjs SDK_ENTRY_POINT
const { App } = await import(process.argv[2]);
const app = new App();

/** @typedef {import("../../sdk/typescript/src/context.js").Context} Context */

/** @param {Context} ctx */
async function steps(ctx) {
  for (let i = 0; i < 3; i++) await ctx.step("work", async () => "x".repeat(100));
}

/**
 * @param {Context} ctx
 * @param {{ steps: unknown[] }} plan
 */
async function chain(ctx, plan) {
  for (const n of plan.steps.keys()) {
    const result = await ctx.call(`s${n}`, "text");
    await ctx.step("copy", () => result);
  }
}

app.task("steps", steps);
app.task("chain", chain);
app.serve();
