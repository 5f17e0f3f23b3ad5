// Exercises the client against a pod that serves the conformance tasks.
import assert from "node:assert/strict";
import { Client } from "holdfast-sdk";

const client = new Client({ tenantId: "js" });
const result = async (submission) => (await submission).result({ timeout: "120s" });

assert.equal(await result(client.submit("square", { n: 3 }, { taskId: "once" })), 9);
assert.equal(await result(client.submit("square", { n: 3 }, { taskId: "once" })), 9);
await assert.rejects(result(client.submit("square", { n: 4 }, { taskId: "once" })), /with another input/);
await assert.rejects(result(client.submit("replay", {}, { taskId: "once" })), /already exists with handler/);
assert.equal(await result(client.task("once")), 9);
await assert.rejects(result(client.submit("square", {}, { priority: 5000 })), { status: "rejected" });
await assert.rejects(result(client.retry("never-submitted")), { status: "rejected" });
const numbers = Array.from({ length: 40 }, (_, n) => n);
assert.deepEqual(
  await Promise.all(numbers.map((n) => result(client.submit("square", { n })))),
  numbers.map((n) => n * n),
);

const task = await client.submit("replay", { text: "hi" }, { labels: { myLabel: "a" } });
for await (const event of client.events({ taskId: task.taskId })) {
  if (event.type === "emitted") assert.equal(event.name, "drawn");
  if (event.type === "operation.succeeded") break;
}
await assert.rejects(task.result({ timeout: 10 }), { name: "TimeoutError" });
await client.cancel(task.taskId, "changed my mind");
await assert.rejects(result(task), ({ status, calls }) => status === "cancelled" && calls[0].outcome === "succeeded");
const retried = await client.retry(task.taskId, { allowAfterHook: true });
await client.signal(task.taskId, "go");
assert.equal((await result(retried)).at(-1), "hi");

assert.equal(await result(client.call("epoch")), 1);

async function readTwo() {
  const types = [];
  for await (const event of client.events({ group: `g-${task.taskId}`, taskId: "once" })) {
    if (types.push(event.type) === 2) return types;
  }
}
assert.deepEqual(await readTwo(), ["run.started", "run.succeeded"]);
assert.deepEqual(await readTwo(), ["run.succeeded", "submission.duplicate"]);
await client.close();
