// The figures, findings and badges of the console agree with each other. The tests share one stack.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { inspect, launch, newPage } from "./browser.mjs";
import { ROOT, Stack, TOKENS, until } from "./stack.mjs";

const PYTHON = join(ROOT, ".venv/bin/python");
const APP = `import holdfast
app = holdfast.App()
@app.task(key_by="/id", stop_on_failure=True)
async def sync(ctx, job: dict) -> None:
    raise holdfast.Fail("no such account")
@app.task
async def invoice(ctx, job: dict) -> None:
    raise holdfast.Fail("no tax rate")
`;
const stack = new Stack();
const problems = [];
let browser, page;

const finding = (text) => page.locator(".findings li", { hasText: text });
const row = (name) => page.locator("tbody tr", { has: page.getByRole("link", { name, exact: true }) });
const submit = (count, handler, input) => {
  const records = Array.from({ length: count }, (_, n) => ({ task_id: `${handler}-${n}`, handler, input }));
  stack.command(["submit", "-"], JSON.stringify(records));
};

function sql(statement) {
  const program = "import psycopg, sys; psycopg.connect(sys.argv[1], autocommit=True).execute(sys.argv[2])";
  execFileSync(PYTHON, ["-c", program, stack.facts.admin_dsn, statement]);
}

async function open(path, name) {
  await page.goto(`${stack.url}/#${path}`);
  await page.getByRole("heading", { level: 1, name, exact: true }).waitFor();
}

/** Waits for one badge on the overview, in the list and on the page of a handler or tool. */
async function seeBadge(kind, name, text) {
  await open("/", "Overview");
  await row(name).locator(".badge.bad", { hasText: text }).waitFor();
  await open(`/${kind}s`, kind === "tool" ? "Tools" : "Handlers");
  await row(name).locator(".badge.bad", { hasText: text }).waitFor();
  await open(`/${kind}s/${name}`, name);
  await page.locator(".heading .badge.bad", { hasText: text }).waitFor();
}

describe("findings", () => {
  before(async () => {
    await stack.start(() => {
      fs.writeFileSync(stack.path("shop.py"), APP);
      const python = `PYTHONPATH=.:${join(ROOT, "sdk/python/src")} exec ${PYTHON} -B`;
      return [`worker.shop.command=cd ${stack.folder} && ${python} -m holdfast shop`];
    }, 1);
    browser = await launch();
    page = await newPage(browser, stack.url, problems);
    await open("/", "Sign in");
    await page.getByLabel("Access token").fill(TOKENS.operator);
    await page.keyboard.press("Enter");
    await page.getByText("Nothing needs attention.").waitFor();
  });
  after(() => Promise.all([browser?.close(), stack.stop()]));
  afterEach(() => assert.deepEqual(problems.splice(0), []));

  it("gives a slowdown the factor of its two durations", async () => {
    // A histogram has twelve digits for each bucket. Bucket 15 is about 12 ms, and bucket 29 about 140 ms.
    await until(async () => (await stack.api("/activity")).points.length > 0);
    sql(`UPDATE holdfast.rollup_cursor SET since = since - interval '1 hour';
         INSERT INTO holdfast.rollups
         SELECT 'tool', '', 'stock', 60, date_trunc('minute', now()) - ago * interval '1 min', 0, 'infinity', 0, 5, 0, 0, 0, 0,
                ('5' || repeat('0', 12 * bucket))::numeric
         FROM (VALUES (6, 15), (5, 15), (4, 29), (3, 29)) AS x(ago, bucket)`);
    await finding("Tool stock is 11 times slower: its median duration rose from 12 ms to 140 ms.").waitFor();
    await open("/tools", "Tools");
    await row("stock").getByText("11× slower").waitFor();
  });

  it("keeps the failures of one handler beside 1,300 of another, each with its onset", async () => {
    await open("/", "Overview");
    submit(2, "invoice", {});
    await finding("2 runs of handler invoice failed").waitFor();
    submit(1300, "orders", { error: "bad address" });
    await until(() => finding("1300 runs of handler orders failed").count(), 600000);
    assert.match(await finding("2 runs of handler invoice failed").innerText(), /no tax rate.*Since/s);
    assert.match(await finding("1300 runs of handler orders failed").innerText(), /bad address.*Since/s);
    const { findings } = await stack.api("/status?findings=true&quick=true");
    const [rare, common] = ["invoice", "orders"].map((name) => findings.find(({ handlers }) => handlers[0] === name));
    assert.ok(Date.parse(rare.since) < Date.parse(common.since));
    await finding("handler invoice").getByRole("link", { name: "Show the runs" }).click();
    await page.getByRole("link", { name: "invoice-1" }).waitFor();
  });

  it("shows a handler with a stopped key as stopped everywhere", async () => {
    submit(2, "sync", { id: "a" });
    await seeBadge("handler", "sync", "Keys stopped");
  });

  it("counts the calls of a tool that is down in the tile and the chart, and marks the tool everywhere", async () => {
    stack.tools.close();
    stack.tools.closeAllConnections();
    submit(10, "plan", { steps: [{ id: "pay", tool: "payments", request: {} }] });
    await open("/", "Overview");
    await until(async () => {
      const [{ failing }, { points }] = await Promise.all([stack.api("/status?quick=true"), stack.api("/activity")]);
      return failing > 0 && points.at(-1).failing === failing;
    });
    const shown = () =>
      page.evaluate(() =>
        [".stat", ".legend > span"].map((selector) => {
          const element = [...document.querySelectorAll(selector)].find((one) => one.textContent.startsWith("Failing"));
          return Number(element.querySelector("strong, b").textContent);
        }),
      );
    const [tile, legend] = await until(async () => (await shown())[0] > 0 && shown());
    assert.equal(legend, tile);
    await seeBadge("tool", "payments", "Suspended");
    await open("/queues?name=payments", "Queues");
    await page.getByText("Tool payments is suspended because its calls fail.").waitFor();
    await inspect(page, "held-queue");
    await open("/", "Overview");
    await inspect(page, "findings");
  });
});
