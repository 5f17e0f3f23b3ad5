// An operator's incidents in the web console. The tests share one stack and run in order.
import assert from "node:assert/strict";
import fs from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { inspect, launch, newPage } from "./browser.mjs";
import { ROOT, Stack, TOKENS, until } from "./stack.mjs";

const SCOPED = "scoped-token-for-tests";
const APP = `import asyncio, os, pathlib, holdfast
assert not pathlib.Path("broken").exists(), "DATABASE_URL is not set"
pathlib.Path("pid").write_text(str(os.getpid()))
app = holdfast.App()
@app.task
async def invoice(ctx, _):
    return 1
@app.task
async def report(ctx, _):
    async def load():
        await ctx.save_progress({"page": 3})
        await asyncio.Event().wait()
    await ctx.step("load_refunds", load)
`;
const stack = new Stack();
const problems = [];
let browser, page;

const see = (text, within = "main") => page.locator(within).getByText(text).first().waitFor();
const press = (name) => page.getByRole("button", { name, exact: true }).first().click();
const rows = (count) => until(async () => (await page.locator("main tbody tr").count()) === count);
const tasks = async (query) => (await stack.api(query)).items.map(({ task_id }) => task_id).sort();
const count = (query, n) => until(async () => (await tasks(query)).length === n);
const showFilters = () => page.locator("form.filters details").evaluate((details) => (details.open = true));
const submit = (records) => stack.command(["submit", "-"], JSON.stringify(records.map((r) => ({ handler: "orders", ...r }))));

async function open(path, name) {
  await page.goto(`${stack.url}/#${path}`);
  await page.getByRole("heading", { level: 1, name, exact: true }).waitFor();
}

async function confirm() {
  await page.getByLabel("Reason").fill("Incident 7");
  await page.locator("dialog button").last().click();
  await page.locator("dialog:not(:has(.notice))").waitFor({ state: "detached" });
  assert.deepEqual(await page.locator("dialog .notice").allInnerTexts(), []);
}

async function signIn(token) {
  await page.getByLabel("Access token").fill(token);
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Sign out" }).waitFor();
}

describe("incidents", () => {
  before(async () => {
    await stack.start(() => {
      fs.writeFileSync(stack.path("shop.py"), APP);
      const python = `PYTHONPATH=.:${join(ROOT, "sdk/python/src")} exec ${join(ROOT, ".venv/bin/python")} -B`;
      return [`worker.shop.command=cd ${stack.folder} && ${python} -m holdfast shop`, `api.reader_tokens=ann[eu|us]:${SCOPED}`];
    }, 1);
    browser = await launch();
    page = await newPage(await browser.newContext({ locale: "en-GB", timezoneId: "UTC" }), stack.url, problems);
    await open("/", "Sign in");
    await signIn(TOKENS.operator);
  });
  after(() => Promise.all([browser?.close(), stack.stop()]));
  afterEach(() => assert.deepEqual(problems.splice(0), []));

  it("finds the error behind a spike, and retries its group and ticked runs", async () => {
    const errors = ["no tax rate for order 1", "no tax rate for order 2", "no tax rate for order 3", "bad address", "bad address"];
    submit(errors.map((error, n) => ({ task_id: `order-${n}`, tenant_id: "eu", input: { error } })));
    await count("/runs?status=failed", 5);
    await page.locator("a.stat", { hasText: "Failed" }).click();
    await rows(2);
    assert.match(await page.locator("tbody tr").first().innerText(), /ValueError: no tax rate.*orders\s+3\s/s);
    await inspect(page, "failures");
    await press("Retry group");
    await see("3 runs will be retried", "dialog");
    await confirm();
    await count("/runs?status=succeeded", 3);
    await page.getByRole("link", { name: "ValueError: bad address" }).click();
    await page.getByLabel("Select order-4").check();
    await see("Retry 1 selected");
    await inspect(page, "group");
    await press("Retry 1 selected");
    await confirm();
    assert.deepEqual(await tasks("/runs?status=failed&latest=true"), ["order-3"]);
    await showFilters();
    await page.getByLabel("Replaced runs").selectOption("true");
    await rows(1);
  });

  it("cancels what the filter on screen previewed, and nothing else", async () => {
    const waiting = (task_id, tenant_id) => ({ task_id, tenant_id, input: { wait: "never" } });
    submit([waiting("mine", "us"), waiting("theirs", "eu")]);
    await count("/runs?status=running", 2);
    await open("/runs?status=running", "Runs");
    await see("theirs");
    await showFilters();
    await page.getByLabel("Tenant").fill("us");
    await press("Cancel all matching");
    await see("1 run will be cancelled", "dialog");
    await see("tenant: us", "dialog");
    submit([waiting("later", "us")]);
    await count("/runs?status=running", 3);
    await confirm();
    assert.deepEqual(await tasks("/runs?status=cancelled"), ["mine"]);
    for (const [query, message] of Object.entries({ "tennant=us": "Unknown parameter", "tenant=us&tenant=eu": "given twice" })) {
      await open(`/runs?${query}`, "Cannot load this page");
      await see(message);
    }
  });

  it("does not take the response for one address as the page of the next", async () => {
    await open("/runs?status=running", "Runs");
    const moveDuringRequest = async (route) => {
      await page.evaluate(() => history.replaceState(null, "", "#/runs?tennant=us"));
      await route.continue();
    };
    await page.route(/\/runs\?.*status=running/, moveDuringRequest, { times: 1 });
    await page.waitForURL(/tennant/);
    await page.waitForTimeout(500); // lets the response arrive before the event
    await page.evaluate(() => dispatchEvent(new Event("hashchange")));
    await page.getByRole("heading", { level: 1, name: "Cannot load this page" }).waitFor();
  });

  it("exports unknown operations, and resolves them from a statement and by filter", async () => {
    const plan = (to) => ({ task_id: to, handler: "plan", input: { steps: [{ id: "send", tool: "mailer", request: { to } }] } });
    submit(["ann", "bob", "eve"].map(plan));
    await count("/operations", 3);
    await open("/operations", "Unknown operations");
    const [download] = await Promise.all([page.waitForEvent("download"), press("Export CSV")]);
    assert.match(fs.readFileSync(await download.path(), "utf8"), /^operation_id,.*"\{""to"":""ann""\}"/s);
    await press("Resolve from statement");
    const buffer = Buffer.from("\ufeffTo;Message;State\r\nann;m-1;sent\r\nbob;m-2;queued\r\n", "utf16le");
    await page.locator("[name=statement]").setInputFiles({ name: "log.csv", mimeType: "text/csv", buffer });
    await page.locator("[name=match]").fill("/to=To");
    await page.getByLabel("A column gives the outcome").check();
    await page.getByLabel("Succeeded if").fill("State=sent");
    await page.locator("[name=result]").fill('{"id": {"$ref": "/Message"}}');
    await page.locator("[name=evidence]").fill("The mail log");
    await assert.rejects(confirm(), /Preview the decisions first/);
    await press("Preview");
    await see("1 matched, 1 ambiguous, 1 absent", "dialog");
    await inspect(page, "statement");
    await confirm();
    assert.deepEqual((await stack.run("ann", "succeeded")).operations[0].result, { id: "m-1" });
    await press("Resolve all matching");
    await page.getByLabel("They all failed").check();
    await press("Preview");
    await see("2 operations will be resolved", "dialog");
    await page.locator("[name=evidence]").fill("The provider's report");
    await confirm();
    await see("Nothing to resolve");
  });

  it("replays the dead letters that match, and runs a schedule now", async () => {
    submit([
      { task_id: "a", handler: "ordres" },
      { task_id: "b", handler: "billing" },
    ]);
    await until(async () => (await stack.api("/dead-letters")).items.length === 2);
    await open("/dead-letters?search=ORDRES", "Dead letters");
    await rows(1);
    await press("Replay all matching");
    await see("1 record", "dialog");
    await confirm();
    const replays = (await stack.api("/actions")).items.filter(({ action }) => action === "replayDeadLetter");
    assert.equal(replays.length, 1);
    stack.command(["schedule", "set", "report", "--cron", "@yearly", "--handler", "orders", "--input", '{"format": "pdf"}']);
    await open("/schedules", "Schedules");
    await page.getByText("Input").click();
    await see('"pdf"');
    await press("Run now: schedule report");
    await confirm();
    await see("Succeeded", ".heading");
  });

  it("finds a long step, and shows its worker and progress", async () => {
    await stack.submit("report-1", {}, { handler: "report" });
    await open("/runs?executing=true", "Runs");
    await see("in one step for");
    await page.getByRole("link", { name: "report-1" }).click();
    await see(/load_refunds.*:\d+ on p1.*"page":3/, 'section[aria-label="Executing"]');
    await inspect(page, "executing");
    await stack.api("/tasks/report-1/cancel", { reason: "Too slow" });
  });

  it("shows an application that is down on every pod, with its last error", async () => {
    fs.writeFileSync(stack.path("broken"), "");
    process.kill(Number(fs.readFileSync(stack.path("pid"), "utf8")));
    await open("/", "Overview");
    await see("Application shop is down on every pod.", ".findings");
    await see("AssertionError: DATABASE_URL is not set", ".findings");
    await page.locator("tr", { hasText: "invoice" }).locator(".badge.bad", { hasText: "Down" }).waitFor();
    await inspect(page, "down");
    await open("/runs", "Runs");
    await see("Application shop is down on every pod.", "#alerts");
    fs.rmSync(stack.path("broken"));
    await page.locator("#alerts .notice").waitFor({ state: "detached" });
  });

  it("decides the held calls of retries, and finds what was rolled back", async () => {
    const ids = ["same", "other"];
    submit(ids.map((task_id) => ({ task_id, tenant_id: "held", input: { renamed: true, error: "no depot" } })));
    await count("/runs?status=failed&tenant=held", 2);
    stack.command(["bulk", "retry", "--tenant", "held", "--reason", "fixed"]);
    await count("/approvals?tenant=held", 2);
    await open("/approvals?tenant=held&task=same", "Approvals");
    await see("an effect of an earlier run stands");
    await inspect(page, "held");
    await press("Reuse");
    await page.getByLabel("charge").check();
    await confirm();
    await open("/approvals?tenant=held&task=other", "Approvals");
    await press("Send as well");
    await confirm();
    await count("/runs?status=succeeded&tenant=held", 2);
    assert.equal((await stack.api("/tasks/same?tenant=held")).runs[0].operations[0].attempts, 0);
    await open("/runs/other?tenant=held", "other");
    await see("Earlier runs had effects that this run has not adopted");
    stack.command(["rollback", "other", "--tenant", "held", "--reason", "paid twice"]);
    await open("/runs?tenant=held", "Runs");
    await showFilters();
    await page.getByLabel("Rolled back").selectOption("true");
    await rows(1);
    await see("its rollback undid nothing", "tbody");
  });

  it("shares the token with a new tab, and limits a reader to its tenants", async () => {
    await open("/", "Overview");
    const tab = await page.context().newPage();
    await tab.goto(`${stack.url}/#/audit`);
    await tab.getByRole("heading", { name: "Audit log" }).waitFor();
    await press("Sign out");
    await tab.getByLabel("Access token").waitFor();
    await tab.close();
    await signIn(SCOPED);
    await see("ValueError: bad address");
    assert.deepEqual(await page.locator("#sidebar nav a").allInnerTexts(), ["Runs", "Failures", "Handlers", "Tools", "Ledger", "Approvals", "Unknown operations", "Queues", "Entities", "Schedules"]);
    assert.deepEqual(await page.locator("main button").allInnerTexts(), ["Apply"]);
    await inspect(page, "scoped");
    await page.getByLabel("Your tenant").selectOption("us");
    await rows(2);
    await page.getByRole("link", { name: "mine" }).click();
    await see('"never"');
  });
});
