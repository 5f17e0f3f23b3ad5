import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Client } from "holdfast-sdk";
import { eachCrash, Runner } from "holdfast-sdk/testing";
import { app } from "./approval.mjs";

test("runner: a call waits for its decision at every crash point", async () => {
  for (const runner of eachCrash(app)) {
    const [approved, denied] = [await runner.start("order", { cents: 1 }), await runner.start("order", { cents: 2 })];
    await runner.advance("59m");
    assert.deepEqual([approved.calls.get("pay").approval, approved.calls.get("pay").executions], ["pending", 0]);
    await approved.approve("pay");
    await denied.deny("pay", "too much");
    assert.equal(await approved.result(), 1);
    assert.deepEqual(await denied.result(), { reason: "approval_denied", detail: "too much" });
    await assert.rejects(denied.approve("pay"), /not waiting for approval/);
  }
});

test("runner: a blocked run names the wait of its child", async () => {
  const nested = new App();
  nested.task("kid", (ctx) => ctx.signal("go"));
  nested.task("parent", (ctx) => ctx.child("kid", "kid"));
  await assert.rejects((await new Runner(nested).start("parent")).result(), /"kid" \(waits for signal "go"\)/);
});

test("runner: a call times out, blocks or is withdrawn", async () => {
  const runner = new Runner(app, { tools: { wire: () => 0 }, requireApproval: ["wire"] });
  assert.equal((await (await runner.start("order", { cents: 1 })).result()).reason, "approval_timeout");
  const run = await runner.start("order", { cents: 1, tool: "wire" });
  await assert.rejects(run.result(), /"pay" \(needs approval\)/);
  await run.cancel();
  assert.equal(run.calls.get("pay").approval, "withdrawn");
  await run.retry();
  await run.approve("pay");
  assert.equal(await run.result(), 0);
});

test("runner: a misspelled requirement is refused", () => {
  for (const approval of [true, "requird", null])
    assert.throws(() => app.tool("typo", { approval }, () => 0), /must be "required"/);
});

test("client: decides the approvals that its events announce", async (t) => {
  const client = new Client({ tenantId: "js" });
  t.after(() => client.close());
  const tasks = [await client.submit("parent", { cents: 1 }), await client.submit("order", { cents: 2 })];
  let requested = 0;
  for await (const event of client.events()) if (event.type === "operation.approval_requested" && ++requested === 2) break;
  const [[first], [second]] = await Promise.all(tasks.map(({ taskId }) => client.approvals({ taskId, tool: "pay" })));
  assert.deepEqual([first.request, first.toolName, first.expiresAt - first.requestedAt], [{ cents: 1 }, "pay", 3_600_000]);
  await assert.rejects(client.approve(first.operationId, second.requestDigest), { status: 409 });
  await client.approve(first.operationId, first.requestDigest);
  await client.deny(second.operationId, second.requestDigest, { reason: "too much" });
  assert.deepEqual(await Promise.all(tasks.map((task) => task.result({ timeout: "120s" }))), [
    1,
    { reason: "approval_denied", detail: "too much" },
  ]);
});
