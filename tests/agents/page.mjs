// Uses the page of examples/agent in Chromium, for test_billing.py: page.mjs URL PHOTO CONSOLE_URL
// It prints a line when it has reached a point at which the test injects a fault, and continues on a line of input.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { inspect, launch, newPage } from "../browser/browser.mjs";

const [origin, photo, consoleUrl] = process.argv.slice(2);
const input = createInterface({ input: process.stdin });
const lines = input[Symbol.asyncIterator]();
const reached = (point) => (console.log(point), lines.next());
const problems = [];
const browser = await launch();
try {
  const page = await newPage(browser, origin, problems);
  const answer = page.locator(".assistant").last();
  const paragraphs = () => answer.locator("p").allTextContents();
  const press = (name) => page.getByRole("button", { name, exact: true }).click();
  const asking = () => page.getByText("Waiting for you").waitFor();
  const ask = async (text) => {
    await page.getByText("Ready").waitFor();
    await page.getByLabel("Message").fill(text);
    await press("Send");
    await asking();
  };
  const uploads = new Set();
  page.on("request", (request) => request.url().endsWith("/api/chat") && uploads.add(request.postDataJSON().messages.length));
  await page.goto(origin);

  await page.getByLabel("Attachment").setInputFiles({ name: "<mark>.png", mimeType: "image/png", buffer: readFileSync(photo) });
  await ask("deny");
  await press("Deny");
  await answer.getByText("denied and not executed: declined by the user").waitFor();

  await ask("pay");
  await reached("approval");
  await page.reload();
  await asking();
  await page.getByText("Attached: <mark>.png").waitFor();
  await page.getByText("Pay 42.00 for invoice 17?").waitFor();
  await inspect(page, "agent");
  await press("Approve");
  const start = ["Let me look.", "list_invoices: done", "I will pay it.", "pay_invoice: done"];
  const halfway = async () => {
    await answer.getByText(/ in\s*$/).waitFor();
    assert.deepEqual(await paragraphs(), [...start, "Paid <mark>17</mark> in "]);
  };
  await halfway();
  await page.reload();
  await halfway();

  // The next attempt is held too, so that what the page shows comes from the stream and not from the final answer.
  await answer.evaluate((element) => {
    new MutationObserver(() => (window.wasReset = true)).observe(element, { childList: true, characterData: true, subtree: true });
  });
  await reached("stalled");
  await page.waitForFunction(() => window.wasReset);
  await halfway();
  await reached("repeated");
  await page.getByText("Ready").waitFor();
  assert.deepEqual(await paragraphs(), [...start, "Paid <mark>17</mark> in full, thank you."]);
  await reached("paid");

  await press("Retry");
  await page.getByText("cannot be edited or regenerated").waitFor();
  await answer.getByText("in full, thank you.").waitFor();
  await page.reload();

  await ask("again");
  await page.getByLabel("Message").fill("instead");
  await press("Send");
  await page.locator(".assistant").nth(2).getByText("The call was withdrawn.").waitFor();
  await asking();

  const operator = await newPage(browser, new URL(consoleUrl).origin, problems);
  await operator.goto(`${consoleUrl}#/runs`);
  await operator.getByRole("link", { name: /^support:/ }).click(); // there is only one
  await operator.getByRole("img", { name: /^Waiting for approval/ }).waitFor();
  await operator.getByLabel("Timeline").getByRole("link", { name: "billing-pay_invoice" }).waitFor();
  await operator.getByLabel("Stream").getByText("I will pay it.").waitFor();
  assert.doesNotMatch(await operator.locator("main").innerText(), /\$chat|Runs of this task/);
  await inspect(operator, "turn");
  await operator.getByRole("link", { name: /bookkeeping/ }).click();
  await operator.getByLabel("Steps").getByText("$chat:start").waitFor();
  await operator.close();

  await press("Stop");
  await answer.getByText("The call was withdrawn.").waitFor();
  assert.equal(await page.locator(".assistant").count(), 4);
  assert.deepEqual([...uploads], [1]);
  assert.deepEqual(problems, []);
} finally {
  input.close();
  await browser.close();
}
