// Uses the page of examples/agent in Chromium, for test_billing.py: page.mjs URL
// It prints a line when it has reached a point at which the test injects a fault, and continues on a line of input.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { inspect, launch, newPage } from "../browser/browser.mjs";

const [origin] = process.argv.slice(2);
const input = createInterface({ input: process.stdin });
const lines = input[Symbol.asyncIterator]();
const reached = (point) => (console.log(point), lines.next());
const problems = [];
const browser = await launch();
try {
  const page = await newPage(browser, origin, problems);
  const transcript = page.getByRole("log");
  const paragraphs = async () => (await transcript.locator("p").allTextContents()).filter(Boolean);
  const ask = async (text) => {
    await page.getByLabel("Question").fill(text);
    await page.getByRole("button", { name: "Ask" }).click();
    await page.getByText("Pay 42.00 for invoice 17?").waitFor();
  };
  await page.goto(origin);

  await ask("deny");
  await page.getByRole("button", { name: "Deny" }).click();
  await page.getByText("Done").waitFor();
  assert.match((await paragraphs()).at(-1), /denied and not executed: the customer declined/);

  await ask("pay");
  await inspect(page, "agent");
  await reached("approval");
  await page.getByRole("button", { name: "Approve" }).click();
  await transcript.getByText("Paid <mark>17</mark>").waitFor();
  const start = ["Let me look.", "I will pay it."];
  await transcript.getByText(/in\s*$/).waitFor();
  assert.deepEqual(await paragraphs(), [...start, "Paid <mark>17</mark> in "]);

  // The next attempt is held too, so that what the page shows comes from the stream and not from the final answer.
  await transcript.evaluate((log) => {
    const removed = (records) => records.some((record) => record.removedNodes.length) && (window.wasReset = true);
    new MutationObserver(removed).observe(log, { childList: true, subtree: true });
  });
  await reached("stalled");
  await page.waitForFunction(() => window.wasReset && /in\s*$/.test(document.querySelector("[role=log]").textContent));
  assert.deepEqual(await paragraphs(), [...start, "Paid <mark>17</mark> in "]);
  await reached("repeated");

  for (const reload of [false, true]) {
    if (reload) await page.reload();
    await page.getByText("Done").waitFor();
    assert.deepEqual(await paragraphs(), [...start, "Paid <mark>17</mark> in full, thank you."]);
  }
  assert.deepEqual(problems, []);
} finally {
  input.close();
  await browser.close();
}
