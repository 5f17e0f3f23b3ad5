// A private stack (`holdfast up`) with two pods, and the HTTP service that its tools call.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

export const ROOT = fileURLToPath(new URL("../..", import.meta.url));
export const TOKENS = { operator: "operator-token-for-tests", viewer: "viewer-token-for-tests" };
export const TIMEOUT_MS = Number(process.env.BROWSER_TIMEOUT_MS ?? 90000);
const BINARY = process.env.HOLDFAST_TEST_BINARY ?? join(ROOT, "build/debug/cli/holdfast-test");

export async function until(condition, timeoutMs = TIMEOUT_MS) {
  for (const end = Date.now() + timeoutMs; Date.now() < end; await sleep(100)) {
    const value = await condition();
    if (value) return value;
  }
  assert.fail(`timed out: ${condition}`);
}

const tool = (name, port) => `[tool.${name}]\nkind = http\nurl = http://127.0.0.1:${port}/${name}\nallow_private = true\ntimeout_ms = 60000`;

// Runs park at once, so that each wait gets a lane of its own in the timeline.
const config = (port) => `
[api]
listen = 127.0.0.1:0
operator_tokens = oncall:${TOKENS.operator}
viewer_tokens = support:${TOKENS.viewer}
[postgres]
connect_timeout_ms = 60000
call_timeout_ms = 60000
[privacy]
mask = /password
[lease]
ttl_ms = 8000
heartbeat_ms = 500
heartbeat_timeout_ms = 3000
[pool]
live_ms = 0
[sweep]
interval_ms = 250
[handler.orders]
kind = exec
command = ${join(ROOT, ".venv/bin/python")} ${join(ROOT, "tests/browser/handler.py")}
processes = 2
${["stock", "payments"].map((name) => tool(name, port)).join("\n")}
${tool("mailer", port)}
hold_on_failure = false
${tool("credit", port)}
budget = 500
budget_of = /cents
${tool("wire", port)}
approval = required
`;

export class Stack {
  /** `settings` is called once the folder exists, and returns values for --set. `broker` is the address of a real Kafka. */
  async start(settings = () => [], pods = 2, broker = undefined) {
    this.folder = fs.mkdtempSync(join(tmpdir(), "holdfast-browser-"));
    fs.chmodSync(this.folder, 0o755); // under root, PostgreSQL runs as another user
    // The mailer never responds, which makes the outcome of its calls unknown.
    this.tools = createServer((request, response) =>
      request.url === "/mailer" ? request.socket.destroy() : setTimeout(() => response.end('{"id":"r-1"}'), 1200),
    );
    this.tools.keepAliveTimeout = 0; // closing an idle connection could race with the next call
    await once(this.tools.listen(0, "127.0.0.1"), "listening");
    fs.writeFileSync(this.path("test.conf"), config(this.tools.address().port));
    this.options = ["--pods", String(pods), "--dir", this.path("stack"), "--config", this.path("test.conf")];
    this.options.push(...settings().map((setting) => `--set=${setting}`), ...(broker ? ["--broker", broker] : []));
    await this.launch();
  }

  async launch() {
    this.process = spawn(BINARY, ["up", ...this.options], { stdio: ["ignore", "ignore", "inherit"] });
    this.exited = once(this.process, "exit");
    await until(() => this.process.exitCode !== null || fs.existsSync(this.path("stack/stack.json")), 180000);
    this.facts = JSON.parse(fs.readFileSync(this.path("stack/stack.json"), "utf8"));
    this.url = new URL(this.facts.console_url).origin;
  }

  /** Stops every process, and starts them with the same data. The console gets another `url`. */
  async restart() {
    this.process.kill();
    await this.exited;
    fs.rmSync(this.path("stack/stack.json"), { force: true });
    await this.launch();
  }

  async stop() {
    this.process?.kill();
    await this.exited;
    this.tools.close();
    fs.rmSync(this.folder, { recursive: true });
  }

  path(name) {
    return join(this.folder, name);
  }

  command(words, input) {
    return execFileSync(BINARY, words, { input, env: { ...process.env, HOLDFAST_CONFIG: this.facts.config }, encoding: "utf8" });
  }

  async api(path, body) {
    const headers = { Authorization: `Bearer ${TOKENS.operator}`, "Content-Type": "application/json", Connection: "close" };
    const response = await fetch(`${this.url}/api/v1${path}`, {
      method: body ? "POST" : "GET",
      headers,
      body: JSON.stringify(body),
    });
    return response.json();
  }

  async submit(task_id, input, fields = {}) {
    const result = await this.api("/tasks", { task_id, handler: "orders", input, ...fields });
    assert.ok(result.outcome, JSON.stringify(result));
  }

  /** Waits until the task's latest run has a status or satisfies a predicate, and returns it. */
  run(task, wanted) {
    return until(async () => {
      const run = (await this.api(`/tasks/${encodeURIComponent(task)}`)).runs?.[0];
      return run && (typeof wanted === "string" ? run.status === wanted : wanted(run)) && run;
    });
  }

  /** Runs a checkout, and freezes the pod that has its second step until the run is taken over. */
  async checkoutWithTakeover(task) {
    await this.submit(task, { marker: this.path("late") }, { labels: { region: "eu" }, max_attempts: 10 });
    const reached = this.path("late.reached");
    const epoch = await until(() => fs.existsSync(reached) && Number(fs.readFileSync(reached, "utf8")));
    const { owner } = (await this.run(task, "running")).epochs.find((one) => one.epoch === epoch);
    const { pid } = this.facts.pods.find(({ name }) => name === owner);
    process.kill(pid, "SIGSTOP");
    try {
      await this.run(task, (run) => run.epoch > epoch);
      fs.writeFileSync(this.path("late"), "");
      await this.run(task, (run) => run.waits_for?.signal);
    } finally {
      process.kill(pid, "SIGCONT");
    }
    await this.run(task, (run) => run.refusals.some((one) => one.epoch === epoch));
    await this.api(`/tasks/${task}/signal`, { name: "approve", reason: "Within the limit" });
    await this.run(task, "succeeded");
    return { owner, epoch };
  }
}
