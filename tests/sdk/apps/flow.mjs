// The tasks of flow.py in TypeScript's SDK.
import { App, Fail } from "holdfast-sdk";

const app = new App();
const Product = {
  parse(value) {
    if (typeof value.cents !== "number") throw new TypeError("cents must be a number");
    return value;
  },
};
const save = app.tool("save", (op, product) => product.cents);
const saveAll = app.tool("save_all", (op, { products }) => products.length);

app.task("update", { keyBy: "/id", stopOnFailure: true }, (ctx, product) => ctx.call("save", save, product));

app.task("announce", { keyBy: "/id", keyRateLimit: 30, keyRatePeriodMs: 60_000 }, (ctx, product) =>
  ctx.call("save", save, product),
);

app.task("reindex", { keyBy: "/id", debounceMs: 2000, debounceMaxMs: 60_000 }, (ctx, product) =>
  ctx.call("save", save, product),
);

app.batch("load", { input: Product, batchSize: 100, batchWaitMs: 500 }, async (ctx, products) => {
  await ctx.call("save", saveAll, { products: products.filter((p) => p.cents > 0) });
  return products.map((p) => (p.cents > 0 ? p.id : new Fail("no price")));
});

app.batch("offsets", { input: Product, batchSize: 3, batchWaitMs: 600_000 }, (ctx) => ctx.records.map((r) => r.offset));

app.serve();
