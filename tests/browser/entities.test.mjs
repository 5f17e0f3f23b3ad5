// Stopped keys and the state of an entity in the web console.
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { inspect, launch, newPage } from "./browser.mjs";
import { Stack, TOKENS } from "./stack.mjs";

const stack = new Stack();
const problems = [];
let browser, page;

const see = (text, within = "main") => page.locator(within).getByText(text).first().waitFor();
const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();

async function act(name) {
  await page.getByRole("button", { name, exact: true }).click();
  await page.getByLabel("Reason").fill("Incident 9");
  await page.locator("dialog button").last().click();
  await page.locator("dialog").waitFor({ state: "detached" });
}

describe("entities", () => {
  before(async () => {
    await stack.start(() => ["handler.orders.entity=true", "handler.orders.key_by=/account"], 1);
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
    await see("Failures have stopped 2 keys.");
    await see("2 behind keys");
    await follow("Retry or skip the runs");
    await follow("a1");
    await see("Waiting runs: 1.");
    await act("Skip");
    await see("An operator skipped this run.");
    await page.goto(`${stack.url}/#/runs?stopped=true&key=b`);
    await act("Skip all matching");
    await stack.run("b2", "succeeded");
    await follow("Entities");
    await page.getByLabel("Entity", { exact: true }).fill("orders");
    await page.getByLabel("Key", { exact: true }).fill("b");
    await page.keyboard.press("Enter");
    await see("signals", "pre");
    await inspect(page, "entity");
    await act("Delete state");
    await see("No state is stored");
    assert.deepEqual(problems, []);
  });
});
