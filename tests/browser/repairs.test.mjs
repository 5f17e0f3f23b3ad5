// Repairing one SDK task in the web console, with encryption. The tests share one stack and run in order.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { inspect, launch, newPage } from "./browser.mjs";
import { ROOT, Stack, TOKENS } from "./stack.mjs";

const stack = new Stack();
const problems = [];
let browser, page;

const see = (text, within = "main") => page.locator(within).getByText(text).first().waitFor();
const press = (name) => page.getByRole("button", { name, exact: true }).first().click();
const section = (title) => `section[aria-label="${title}"]`;
const write = (name, text) => fs.writeFileSync(stack.path(name), text);
const submitDialog = () => page.locator("dialog button").last().click();

/** Returns the effects since the last call. */
function effects() {
  const lines = fs.readFileSync(stack.path("default.effects"), "utf8").trim().split("\n");
  write("default.effects", "");
  return lines;
}

async function start(task, handler, wanted) {
  await stack.submit(task, {}, { handler });
  await stack.run(task, wanted);
  await page.goto(`${stack.url}/#/runs/${task}`);
  await page.getByRole("heading", { level: 1, name: task, exact: true }).waitFor();
}

async function confirm() {
  await page.getByLabel("Reason").fill("Incident 8");
  await submitDialog();
  await page.locator("dialog").waitFor({ state: "detached" });
}

async function decide(result) {
  await page.getByLabel("It succeeded").check();
  await page.getByLabel("Result (JSON)").fill(result);
  await page.getByLabel("Evidence").last().fill("Statement, line 7");
  await page.getByLabel("Reason").fill("Incident 8");
  await submitDialog();
}

describe("repairs", () => {
  before(async () => {
    await stack.start(() => {
      write("key", randomBytes(32).toString("hex"));
      write("label", "L-1");
      const python = `PYTHONPATH=${join(ROOT, "sdk/python/src")} exec ${join(ROOT, ".venv/bin/python")}`;
      const app = `D=${stack.folder} ${python} -m holdfast ${join(ROOT, "tests/sdk/apps/repairs.py")}`;
      const chat = `worker.chat.command=D=${stack.folder} ${python} -m holdfast ${join(ROOT, "tests/sdk/apps/streams.py")}`;
      const lasting = `worker.lasting.command=D=${stack.folder} ${python} -m holdfast ${join(ROOT, "bench/shop/failing_app.py")}`;
      return [`worker.shop.command=${app}`, chat, lasting, `key.k1.file=${stack.path("key")}`, "encryption.write_key=k1", "privacy.mask=/card"];
    }, 1);
    browser = await launch();
    page = await newPage(browser, stack.url, problems);
    await page.goto(stack.url);
    await page.getByLabel("Access token").fill(TOKENS.operator);
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "Sign out" }).waitFor();
  });
  after(() => Promise.all([browser?.close(), stack.stop()]));
  afterEach(() => assert.deepEqual(problems.splice(0), []));

  it("shows a run's state, stream and log as they arrive", async () => {
    await stack.submit("live-1", { hold: true, fail: 1 }, { handler: "speak" });
    await stack.run("live-1", "running");
    await page.goto(`${stack.url}/#/runs/live-1`);
    await see("1.9 ", section("Stream"));
    await see('"talking"', section("State"));
    await see("attempt 1", section("Log"));
    await inspect(page, "live");
    write("live-1.go", "");
    await see("2.0 2.1 2.2", section("Stream"));
    await see("ValueError: the model is overloaded", section("Log"));
    await see('"done"', section("State"));
    assert.deepEqual(await page.locator(`${section("Stream")} pre`).allInnerTexts(), ["hello ", "2.0 2.1 2.2 "]);
    await inspect(page, "live-ended");
  });

  it("shows what each step returned and how long it took", async () => {
    await start("talk-1", "talk", (run) => run.waits_for?.signal);
    await see("ValueError: first attempt", section("Steps"));
    await see('{"card":"[masked]","note":"plain-text"}', section("Steps"));
    assert.match(await page.locator(`${section("Steps")} tbody tr`).last().innerText(), /Succeeded\s+2\s+[\d.]+ m?s/);
    await inspect(page, "steps");
    effects();
  });

  it("asks for a confirmation to retry after a failure hook", async () => {
    write("address", "wrong");
    await start("hooked-1", "hooked", "failed");
    write("address", "right");
    await press("Retry");
    await see("This retry would be refused now.", "dialog");
    await page.getByLabel("Allow after a failure hook").check();
    await confirm();
    await see("Succeeded", ".heading");
    assert.deepEqual(effects(), ["do pay"]);
  });

  it("retries from a step after a preview", async () => {
    write("address", "wrong");
    await start("order-1", "address", "failed");
    write("address", "right");
    await press("Retry");
    await see("street", `dialog ${section("Reuses")}`);
    await page.getByLabel("Repeat everything").check();
    await see("its effect happens twice", `dialog ${section("Executes or sends again")}`);
    await page.getByLabel("From a step").check();
    await page.locator("dialog select[name=from]").selectOption("street");
    await see("before", `dialog ${section("Reuses")}`);
    await see("street", `dialog ${section("Executes or sends again")}`);
    await inspect(page, "retry-from");
    await confirm();
    await see("Succeeded", ".heading");
    assert.deepEqual(effects(), ["do pay", "do fee", "do right"]);
  });

  it("rolls back a finished task", async () => {
    await press("Roll back");
    await see("with undo", `dialog ${section("Undoes, in this order")}`);
    await confirm();
    await see("Rolled back: 3 of 3 calls undone.");
    assert.deepEqual(effects(), ["undo right RIGHT", "undo fee FEE", "undo pay PAY"]);
  });

  it("compensates one call", async () => {
    await start("order-4", "address", "succeeded");
    const { operations } = await stack.run("order-4", "succeeded");
    effects();
    const { operation_id } = operations.find(({ step_id }) => step_id.startsWith("pay"));
    await page.goto(`${stack.url}/#/operations/${encodeURIComponent(operation_id)}`);
    await press("Compensate");
    await confirm();
    await stack.run("order-4", (run) => run.operations.some((call) => call.compensates && call.status === "succeeded"));
    assert.deepEqual(effects(), ["undo pay PAY"]);
  });

  it("cancels a half-finished order and undoes it", async () => {
    await start("order-2", "order", (run) => run.waits_for?.signal);
    write("hold-pay", "");
    await press("Cancel run");
    await page.getByLabel("Roll back").check();
    await see("reserve", `dialog ${section("Undoes, in this order")}`);
    await inspect(page, "cancel-rollback");
    await confirm();
    await see("1 of 3 calls undone.");
    fs.rmSync(stack.path("hold-pay"));
    await see("Rolled back: 3 of 3 calls undone.");
    await inspect(page, "rollback");
    assert.deepEqual([...new Set(effects())].slice(3), ["undo ship SHIP", "undo pay PAY", "undo reserve RESERVE"]);
  });

  it("retries from a step, skips, cancels and splits runs that wait after an error", async () => {
    write("customer.broken", "");
    for (const task of ["redo-1", "skip-1", "keep-1"]) await start(task, "purchase", (run) => run.failing);
    await Promise.all(Array.from({ length: 20 }, (_, units) => stack.submit(`row-${units}`, { units }, { handler: "price" })));
    const batch = /batch:[\w-]+/.exec((await stack.run("row-0", (run) => run.waiting?.message.includes("batch:"))).waiting.message)[0];
    await stack.run(batch, (run) => run.failing);
    fs.rmSync(stack.path("customer.broken"));
    // A repair is refused during an attempt.
    const control = (verb) => Promise.all(["purchase", "price"].map((name) => stack.api(`/handlers/${name}/${verb}`, { reason: "test" })));
    await control("pause");
    await see(/attempts? on worker/);
    await press("Cancel run");
    await see("charge", `dialog ${section("Starts these undos")}`);
    await page.getByLabel("Start no undo").check();
    await see("Nothing.", "dialog");
    await inspect(page, "cancel-no-undo");
    await confirm();
    for (const [task, button] of [["skip-1", "Skip"], [batch, "Split"], ["redo-1", "Retry from a step"]]) {
      await stack.run(task, (run) => run.condition !== "held");
      await page.goto(`${stack.url}/#/runs/${encodeURIComponent(task)}`);
      await page.getByRole("heading", { level: 1, name: task, exact: true }).waitFor();
      await press(button);
      if (task === "redo-1") await page.locator("dialog select[name=from]").selectOption("customer");
      await confirm();
    }
    await control("resume");
    for (const [task, status] of Object.entries({ "redo-1": "succeeded", "row-19": "succeeded", "skip-1": "failed", "keep-1": "cancelled" }))
      assert.equal((await stack.run(task, status)).rollback, null);
  });

  it("resends a compensation that was refused", async () => {
    await start("order-5", "order", (run) => run.waits_for?.signal);
    write("refuse-pay", "");
    await press("Cancel run");
    await page.getByLabel("Roll back").check();
    await confirm();
    await see("The rollback is waiting: 1 of 3 calls undone.");
    fs.rmSync(stack.path("refuse-pay"));
    await press("Resend");
    await inspect(page, "resend");
    await confirm();
    await see("Rolled back: 3 of 3 calls undone.");
    assert.deepEqual(effects().slice(3), ["undo ship SHIP", "undo pay PAY", "undo reserve RESERVE"]);
  });

  it("refuses a result of the wrong type, and corrects a wrong one", async () => {
    await start("order-3", "doubt", (run) => run.operations[0]?.status === "unknown");
    await page.getByRole("link", { name: "Review the evidence" }).click();
    await press("Resolve");
    await decide("null");
    await see('result must be of type "object"', "dialog");
    await inspect(page, "wrong-type");
    await decide('{"id": "wrong"}');
    await stack.run("order-3", "failed");
    await press("Correct");
    await decide('{"id": "right"}');
    await see("Corrected by oncall: succeeded.");
    await inspect(page, "corrected");
    await page.getByRole("link", { name: "order-3", exact: true }).click();
    await press("Retry");
    await confirm();
    await see("Succeeded", ".heading");
    assert.deepEqual(effects(), ["do lost"]);
  });
});
