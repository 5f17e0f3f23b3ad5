// Tests a route and its task. DATABASE_URL names a database with the shop's tables and without holdfast.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { Recorder, Runner } from "holdfast-sdk/testing";
import { payments } from "./schema.js";
import { app, db, web } from "./shop.js";

const server = web.listen(0, "127.0.0.1");
await once(server, "listening");
after(() => server.close(() => db.$client.end()));

test("an order is billed", async (t) => {
  const recorder = await Recorder.start(new Runner(app), db);
  t.after(() => recorder.stop());
  const before = await db.$count(payments);
  await fetch(`http://127.0.0.1:${server.address().port}/orders?cents=1999`, { method: "POST" });
  const [run] = await recorder.runEnqueued();
  await run.result();
  assert.equal(await db.$count(payments), before + 1);
});
