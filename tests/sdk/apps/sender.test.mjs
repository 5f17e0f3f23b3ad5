// A process without an App. values/test_types_by_name.py is the counterpart.
import assert from "node:assert/strict";
import test from "node:test";
import { enqueue } from "holdfast-sdk";

const value = { at: new Date(0) };
const REFUSAL = { name: "TypeError", message: /at is a Date and arrives as a string.*preserveTypes.*true.*false/ };

test("a sender must choose how to send a Date", async (t) => {
  t.mock.method(console, "warn", () => {});
  const sent = [];
  const transaction = { query: async (...query) => (sent.push(JSON.stringify(query)), { rows: [{ id: "run" }] }) };
  await assert.rejects(enqueue(transaction, "total", value), REFUSAL);
  for (const preserveTypes of [true, false]) await enqueue(transaction, "total", value, { preserveTypes });
  assert.deepEqual(
    sent.map((query) => query.includes("$datetime")),
    [true, false],
  );
});
