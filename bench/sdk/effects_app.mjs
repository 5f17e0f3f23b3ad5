// The tasks of `bench/run end-to-end` and `breadth`: effects_app.mjs SDK_ENTRY_POINT
const { App, undo } = await import(process.argv[2]);
const app = new App();
const effect = app.tool("effect", async () => null);

for (const count of [1, 3]) {
  app.task(`calls${count}`, async (/** @type {import("../../sdk/typescript/src/context.js").Context} */ ctx) => {
    for (let n = 0; n < count; n++) await ctx.call(`c${n}`, effect);
  });
}

for (const count of [51, 510]) {
  app.task(`steps${count}`, async (/** @type {import("../../sdk/typescript/src/context.js").Context} */ ctx) => {
    for (let n = 0; n < count; n++) await ctx.step("work", async () => null);
  });
}

app.task("posts3", async (/** @type {import("../../sdk/typescript/src/context.js").Context} */ ctx) => {
  for (let n = 0; n < 3; n++) await ctx.call(`c${n}`, "post", {});
});

const keyed = { capability: "idempotency_key", retention: "23h" };
const reserve = app.tool("reserve", keyed, async () => null);
const release = app.tool("release", keyed, async () => null);

app.task("saga3", async (/** @type {import("../../sdk/typescript/src/context.js").Context} */ ctx) => {
  for (let n = 0; n < 3; n++) await ctx.call(`c${n}`, reserve, { n }, { undo: undo(release, { n }) });
});
app.serve();
