// A value arrives equal to what was passed, or is refused with the name of its field.
import assert from "node:assert/strict";
import test from "node:test";
import * as fc from "fast-check";
import { App, Client } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";
import { app, paths } from "./values.mjs";

const LARGE = 2n ** 53n;
const text = fc.oneof(
  fc.string({ unit: "binary" }).filter((value) => !/\0|^\ufdd0/.test(value)),
  fc.constantFrom("__proto__", "12345678901234567890", '": 12345678901234567890', "\\", "\ufeff", "toJSON"),
);
const leaf = fc.oneof(
  text,
  fc.constantFrom(null, true, false, 1e20, -(2 ** 53), 1e21, 1.7e18),
  fc.maxSafeInteger(),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((number) => number + 0),
  fc.bigInt({ min: LARGE, max: 10n ** 40n }).chain((big) => fc.constantFrom(big, -big)),
);
const { value } = fc.letrec((tie) => ({
  value: fc.oneof({ maxDepth: 3 }, leaf, fc.array(tie("value"), { maxLength: 4 }), tie("object")),
  object: fc.array(fc.tuple(text, tie("value")), { maxLength: 4 }).map(Object.fromEntries),
}));

async function inRunner(input) {
  const run = await new Runner(app).start(paths, input);
  await run.signal("value", input);
  return run.result();
}

test("runner: values round-trip", () =>
  fc.assert(
    fc.asyncProperty(value, async (it) => assert.deepEqual(await inRunner({ it }), Array(5).fill({ it }))),
    { seed: 1, numRuns: 100 },
  ));

test("runner: what would be lost is refused by name", () => {
  const lossy = [NaN, -Infinity, new Map([[1, 2]]), new Set([1]), new Date(NaN), new Error("x")];
  lossy.push(/x/, new Response(""), Promise.resolve(), [1].values(), "a\0", "\ud83d", 10n ** 400n);
  const place = fc.array(fc.constantFrom("a", "b", 0), { maxLength: 4 });
  const property = fc.asyncProperty(fc.constantFrom(...lossy.keys()), place, value, async (index, path, other) => {
    const it = path.reduceRight((inner, key) => (key === 0 ? [inner, other] : { other, [key]: inner }), lossy[index]);
    await assert.rejects(inRunner({ it }), (error) => error.message.includes(`: ${["it", ...path].join(".")} `));
  });
  return fc.assert(property, { seed: 2, numRuns: 150 });
});

test("runner: an oversized output fails at once", async () => {
  const jobs = new App();
  let executions = 0;
  const run = await new Runner(jobs).start(jobs.task("job", () => (executions++, "x".repeat(17_000_000))));
  await assert.rejects(run.result(), /output exceeds 16777216 bytes/);
  assert.equal(executions, 1);
});

test("pod: values round-trip", async (t) => {
  const client = new Client();
  t.after(() => client.close());
  const values = await fc.sample(value, { seed: 3, numRuns: 300 });
  const inputs = [0, 100, 200].map((start) => values.slice(start, start + 100)).concat([Array(78_000).fill(1)]);
  for (const it of inputs) {
    const task = await client.submit(paths, { it });
    await client.signal(task.taskId, "value", { it });
    assert.deepEqual(await task.result({ timeout: "120s" }), Array(5).fill({ it }));
  }
});
