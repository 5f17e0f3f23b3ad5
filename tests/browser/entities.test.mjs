// Stopped keys and the state of an entity in the web console.
import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, describe, it } from "node:test";
import { inspect, launch, newPage } from "./browser.mjs";
import { ROOT, Stack, TOKENS } from "./stack.mjs";

const stack = new Stack();
const problems = [];
let browser, page;

const see = (text, within = "main") => page.locator(within).getByText(text).first().waitFor();
const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();

async function act(name) {
  await page.getByRole("button", { name, exact: true }).click();
  await confirm();
}

async function confirm() {
  await page.getByLabel("Reason").fill("Incident 9");
  await page.locator("dialog button").last().click();
  await page.locator("dialog").waitFor({ state: "detached" });
}

describe("entities", () => {
  before(async () => {
    const app = `PYTHONPATH=${ROOT}/sdk/python/src exec ${ROOT}/.venv/bin/python -m holdfast ${ROOT}/tests/sdk/apps/wallets.py`;
    await stack.start(() => ["handler.orders.entity=true", "handler.orders.key_by=/account", `worker.wallets.command=D=${stack.folder} ${app}`], 1);
    browser = await launch();
    page = await newPage(browser, stack.url, problems);
    await page.goto(stack.url);
    await page.getByLabel("Access token").fill(TOKENS.operator);
    await page.keyboard.press("Enter");
  });

  after(async () => {
    await browser?.close();
    await stack.stop();
  });

  it("skips the runs that stop keys, and shows and deletes a state", async () => {
    for (const account of ["a", "b"]) {
      await stack.submit(`${account}1`, { account, error: "down" });
      await stack.submit(`${account}2`, { account });
    }
    await see(/Failures have stopped 2 keys of handler/);
    await see("2 behind keys");
    assert.match(await page.getByRole("link", { name: "Show the charts" }).first().getAttribute("href"), /^#\/handlers\/\w+$/);
    await follow("Entities");
    await see("Stopped", "td .badge");
    await inspect(page, "entities");
    await page.goBack();
    await follow("Retry or skip the runs");
    await follow("a1");
    await see("Waiting runs: 1.");
    await act("Skip");
    await see("An operator skipped this run.");
    await page.goto(`${stack.url}/#/runs?stopped=true&key=b`);
    await page.getByRole("button", { name: "Retry all matching" }).click();
    await page.getByLabel("From a step").check();
    await page.getByLabel("Step", { exact: true }).fill("quote");
    await page.keyboard.press("Tab");
    await see("only an SDK task can be retried from a step", "dialog");
    await page.keyboard.press("Escape");
    await act("Skip all matching");
    await stack.run("b2", "succeeded");
    await follow("Entities");
    await page.getByLabel("Keys of orders").getByRole("link").first().click();
    await page.getByRole("button", { name: "Correct state" }).click();
    await page.getByLabel("State (JSON)").fill('{"corrected": 12345678901234567890}');
    await page.getByLabel("Reason").fill("Incident 9");
    await page.keyboard.press("Enter");
    await see("12345678901234567890", "pre");
    await page.getByLabel("Entity", { exact: true }).fill("orders");
    await page.getByLabel("Key", { exact: true }).fill("b");
    await page.keyboard.press("Enter");
    await see("show all");
    await inspect(page, "entity");
    await act("Delete state");
    await see("No state is stored");
    assert.deepEqual(problems, []);
  });

  it("reuses a consumed signal in a bulk retry", async () => {
    await stack.submit("hook", { task: "hook" }, { handler: "check" });
    await page.goto(`${stack.url}/#/runs/hook`);
    await page.getByRole("button", { name: /signal/i }).click();
    await page.getByLabel("Name").fill("checked");
    await page.getByLabel("Payload").fill('"passed"');
    await confirm();
    await see("Rolled back: 1 of 1");
    fs.writeFileSync(stack.path("hook.open"), "");
    await page.goto(`${stack.url}/#/runs?handler=check&status=failed&rolled_back=true`);
    await page.getByRole("button", { name: "Retry all matching" }).click();
    await see("1 will be refused", "dialog");
    await page.getByLabel("signal:checked").selectOption("reuse");
    await see("1 run will be retried", "dialog");
    await inspect(page, "bulk-decisions");
    await confirm();
    await stack.run("hook", "succeeded");
    assert.deepEqual(problems, []);
  });
});
