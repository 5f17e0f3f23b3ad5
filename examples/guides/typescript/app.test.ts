// Tests that need no servers.

// docs/guides/testing.md
import assert from "node:assert/strict";
import { test } from "node:test";
import { Runner } from "holdfast-sdk/testing";
import { app, onboard, verify } from "./app.js";

test("onboarding sends two emails", async () => {
  const sent: string[] = [];
  const runner = new Runner(app, { tools: { send_email: (_op, email: { subject: string }) => sent.push(email.subject) } });
  const run = await runner.start(onboard, { email: "ada@example.com" });
  await run.result();
  assert.deepEqual(sent, ["Welcome", "Tips"]);
});

test("a check passes or expires", async () => {
  const run = await new Runner(app).start(verify);
  await run.signal("checked", "passed");
  assert.equal(await run.result(), "passed");
  const unanswered = await new Runner(app).start(verify);
  assert.equal(await unanswered.result(), "expired");
});
