// The Vercel AI SDK adapter under the test runner. MODEL_URL is tests/agents/model_server.py.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { createMCPClient } from "@ai-sdk/mcp";
import { Experimental_StdioMCPTransport as StdioTransport } from "@ai-sdk/mcp/mcp-stdio";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { APICallError, generateText as plainText, Output, stepCountIs, tool, ToolLoopAgent } from "ai";
import { App, Rejected, writeChunk } from "holdfast-sdk";
import { currentOperation, durable, generateText, streamText } from "holdfast-sdk/ai";
import { eachCrash, replay, Runner } from "holdfast-sdk/testing";
import { z } from "zod";

const { MODEL_URL, MCP_COMMAND, MCP_PORT, FIRST_FORMAT } = process.env;
const provider = createOpenAICompatible({ name: "local", baseURL: MODEL_URL, supportsStructuredOutputs: true });
const model = provider("scripted");
const PAY = { calls: [["c1", "pay", { cents: 5 }]] };

const script = (prompt, ...turns) => fetch(`${MODEL_URL}/scripts/${prompt}`, { method: "PUT", body: JSON.stringify(turns) });
const asked = async (prompt = "go") => (await fetch(`${MODEL_URL}/scripts/${prompt}`)).json();
const simple = (execute, more) => tool({ inputSchema: z.object({}), execute, ...more });
const seen = async (run) => JSON.parse(await run.result());
const calls = (run, field) => [...run.calls.values()].map((call) => call[field]);
const entries = (run) => run.history().journal.flatMap((row) => row.entries);
const steps = (run) => entries(run).flatMap(({ type, kind, name }) => (type === "done" && kind === "step" ? name : []));

/** The task "ask" runs the agent, which has the tool "pay". */
function make({ tools, stream = false, ...settings } = {}, options = {}, app = new App()) {
  const payments = [];
  const pay = tool({
    inputSchema: z.object({ cents: z.number() }),
    execute: ({ cents }) => {
      payments.push(currentOperation().key);
      return `paid ${cents}`;
    },
  });
  const agent = durable(app, "bot", new ToolLoopAgent({ model, tools: { pay, ...tools }, ...settings }), options);
  app.task("ask", async () => (await agent[stream ? "stream" : "generate"]({ prompt: "go" })).text);
  return { app, agent, payments, start: (runner = new Runner(app)) => runner.start("ask") };
}

for (const stream of [false, true]) {
  test(`requests and reads are steps, and other tools are calls (stream: ${stream})`, async () => {
    let reads = 0;
    const { start, payments } = make({ stream, tools: { balance: simple(() => ++reads) } }, { tools: { balance: { readOnly: true } } });
    await script("go", { text: "let me see", calls: [["r", "balance", {}], ...PAY.calls, ["c2", "pay", { cents: 6 }]] });
    const run = await start();
    assert.deepEqual(await seen(run), ["1", "paid 5", "paid 6"]);
    assert.deepEqual(steps(run), ["bot:model", "bot:balance", "bot:model#2"]);
    assert.deepEqual([calls(run, "name"), calls(run, "tool")], [["c1", "c2"], ["bot-pay", "bot-pay"]]);
    assert.deepEqual(calls(run, "request")[0].arguments, { cents: 5 });
    assert.deepEqual([await asked(), payments.length], [[0, 1], 2]);
    assert.equal(JSON.stringify(entries(run)).split("let me see").length, 2, "each message is stored once");
  });

  test(`repeated and empty call IDs (stream: ${stream})`, async () => {
    const { start, payments } = make({ stream });
    let cents = 0;
    const ids = [["a", "a"], ["a"], ["", ""], ["bot:model", "ü/".repeat(600)]];
    await script("go", ...ids.map((turn) => ({ calls: turn.map((id) => [id, "pay", { cents: cents++ }]) })));
    const run = await start();
    assert.deepEqual(await seen(run), [0, 1, 2, 3, 4, 5, 6].map((n) => `paid ${n}`));
    assert.deepEqual([payments.length, new Set(payments).size], [7, 7]);
  });

  test(`an unknown outcome never reaches the model (stream: ${stream})`, async () => {
    const { start } = make({ stream, tools: { wire: simple(() => Promise.reject(new Error("socket hang up"))) } });
    await script("go", { calls: [["c0", "wire", {}], ...PAY.calls] });
    const run = await start();
    await assert.rejects(run.result(), /"c0" \(unknown\)/);
    assert.deepEqual([calls(run, "status"), await asked()], [["unknown", "succeeded"], [0]]);
    await run.resolve("c0", "wired");
    assert.deepEqual(await seen(run), ["wired", "paid 5"]);
  });
}

test("a crash at each point pays under one key", async () => {
  const { app, start, payments } = make({ stream: true }, { tools: { pay: { capability: "idempotency_key", retention: "1d" } } });
  let crashes = 0;
  for (const runner of eachCrash(app)) {
    await script("go", PAY);
    payments.length = 0;
    assert.deepEqual(await seen(await start(runner)), ["paid 5"]);
    assert.equal(new Set(payments).size, 1);
    assert.match((await asked()).join(""), /^(01|001|011)$/);
    crashes += runner.crashed;
  }
  assert.ok(crashes >= 4);
});

test("a call waits for approval, and a denial or timeout is a refusal", async () => {
  for (const [decide, result, count] of [
    [(run) => run.approve("c1"), /paid 5/, 1],
    [(run) => run.deny("c1", "too much"), /denied and not executed: too much/, 0],
    [() => {}, /not approved in time/, 0],
  ]) {
    const { start, payments } = make({}, { tools: { pay: { approval: "required", approvalTimeout: "1d" } } });
    await script("go", PAY);
    const run = await start();
    assert.deepEqual(payments, []);
    await decide(run);
    assert.match((await seen(run))[0], result);
    assert.equal(payments.length, count);
  }
});

test("refusals reach the model", async () => {
  const fails = (error) => simple(() => Promise.reject(error));
  const tools = { a: fails(new Rejected("declined")), b: fails(new RangeError("too much")), c: fails(new Error("not found")) };
  const settings = { b: { rejected: (error) => error instanceof RangeError }, c: { readOnly: true } };
  await script("go", { calls: [...Object.keys(tools).map((name) => [name, name, {}]), ["d", "pay", { cents: "x" }]] });
  const run = await make({ tools }, { tools: settings }).start();
  assert.match((await seen(run)).join(), /declined.*too much.*not found.*Invalid input/s);
  assert.deepEqual(calls(run, "status"), ["failed_final", "failed_final"]);
});

test("input, context and messages arrive as without holdfast", async () => {
  const tools = {
    transfer: tool({
      inputSchema: z.object({ due: z.string().transform((text) => new Date(text)), euros: z.number().transform((n) => n * 100) }),
      contextSchema: z.object({ user: z.string(), db: z.instanceof(Map) }),
      execute: ({ due, euros }, { context, toolCallId }) => [due.getUTCMonth(), euros, context.user, context.db.size, toolCallId],
    }),
    note: tool({ inputSchema: z.object({ id: z.string().default(() => crypto.randomUUID()) }), execute: ({ id }) => id.length }),
    history: simple((_input, { messages }) => messages[0].content),
    progress: simple(async function* () {
      yield* ["started", "finished"];
    }),
  };
  const db = new Map([["a", 1]]);
  const toolsContext = { transfer: { user: "ada", db } };
  const context = { store: (given) => given?.user, restore: (user) => ({ user, db }) };
  const pure = ["contextSchema"];
  const first = ["c1", "transfer", { due: "2027-03-01", euros: 2 }];
  await script("go", { calls: [first, ...["note", "history", "progress"].map((name) => [name, name, {}])] });
  const run = await make({ tools, toolsContext }, { context, pure }).start();
  assert.deepEqual(await seen(run), ['[2,200,"ada",1,"c1"]', "36", "go", "finished"]);
  assert.equal(calls(run, "request").filter(({ $agent_context }) => $agent_context.history).length, 1);
  assert.equal(run.calls.get("c1").request.deps, "ada");
  await assert.rejects((await make({ tools, toolsContext }, { pure }).start()).result(), /context of tool transfer cannot be stored/);
});

test("results keep dates and bytes, and only a step's chunks are streamed", async () => {
  const execute = () => (writeChunk("progress"), { at: new Date(0), data: Buffer.from("hi") });
  const toModelOutput = ({ output }) => ({ type: "text", value: `${output.at.getUTCFullYear()} ${output.data}` });
  const tools = { call: simple(execute, { toModelOutput }), read: simple(execute, { toModelOutput }) };
  await script("go", { calls: Object.keys(tools).map((name) => [name, name, {}]) });
  const run = await make({ tools }, { tools: { read: { readOnly: true } }, pure: ["toModelOutput"] }).start();
  assert.deepEqual(await seen(run), ["1970 hi", "1970 hi"]);
  assert.deepEqual(run.chunks, [{ step: "bot:read", data: "progress" }]);
});

test("settings for generateText and streamText, with structured output and usage", async () => {
  const app = new App();
  const settings = durable(app, "bot", { model, tools: { pay: simple(() => "paid") } });
  const call = { ...settings, prompt: "go", stopWhen: stepCountIs(5), output: Output.object({ schema: z.object({ ok: z.boolean() }) }) };
  app.task("both", async (ctx) => {
    const results = await Promise.all([generateText(call), streamText(call)].map(async (pending) => {
      const result = await pending;
      return [await result.output, (await result.totalUsage).inputTokens, (await result.response).timestamp.getTime()];
    }));
    await ctx.sleep("1h");
    return results;
  });
  await script("go", { calls: [["c1", "pay", {}]] }, { text: '{"ok": true}' });
  assert.deepEqual(await (await new Runner(app).start("both")).result(), Array(2).fill([{ ok: true }, 20, 1000]));
  assert.equal((await asked()).length, 4);
});

test("sub-agents", async () => {
  const app = new App();
  const cashier = durable(app, "cashier", new ToolLoopAgent({ model, tools: { pay: simple(() => "paid") } }));
  const checkout = simple(async () => (await cashier.generate({ prompt: "sub" })).text);
  const research = simple(async () => (await plainText({ model, prompt: "plain" })).text);
  const { start } = make({ tools: { checkout, research } }, { tools: { checkout: { delegates: true } } }, app);
  await script("go", { calls: [["c1", "checkout", {}]] }, { calls: [["c2", "research", {}]] });
  await script("sub", { calls: [["c1", "pay", {}]] });
  await script("plain", { text: "found" });
  const run = await start();
  assert.deepEqual(await seen(run), ['["paid"]', "found"]);
  assert.deepEqual([calls(run, "tool"), await asked("sub"), await asked("plain")], [["cashier-pay", "bot-research"], [0, 1], [0]]);
  const misused = await make({ tools: { checkout } }, { tools: { checkout: { readOnly: true } } }).start();
  await assert.rejects(misused.result(), /set delegates/);
});

test("MCP tools", async () => {
  const [command, ...args] = JSON.parse(MCP_COMMAND);
  const client = await createMCPClient({ transport: new StdioTransport({ command, args }), protocolVersionDiscovery: false });
  try {
    const tools = await client.tools();
    const { start } = make({ tools });
    const create = (title) => ({ calls: [[title, "create_ticket", { title }]] });
    await script("go", create(""));
    assert.deepEqual(calls(await start(), "status"), ["unknown"]);
    const trusting = make({ tools }, { tools: { create_ticket: { errorsAreRefusals: true } } });
    assert.match((await seen(await trusting.start()))[0], /needs a title/);
    await script("go", { calls: [["c", "count_tickets", {}]] }, create("printer"), create("crash"));
    const run = await start();
    assert.deepEqual([calls(run, "status"), await asked()], [["succeeded", "unknown"], [0, 1, 2]]);
    assert.ok(steps(run).includes("bot:count_tickets"));
    assert.equal(readFileSync(args.at(-1), "utf8"), "printer\ncrash\n");
  } finally {
    await client.close();
  }
});

test("a call is sent again while its MCP server restarts", async (t) => {
  const [command, program, file] = JSON.parse(MCP_COMMAND);
  async function serve() {
    const server = spawn(command, [program, `${file}-http`, MCP_PORT]);
    t.after(() => server.kill("SIGKILL"));
    await new Promise((resolve, reject) => server.on("exit", reject).stderr.on("data", (text) => /running on/.test(text) && resolve()));
    return server;
  }
  const server = await serve();
  const statuses = [];
  // The runner sends a call again at once, so the server returns before the failure is reported.
  async function restarting(url, options) {
    // A client reopens its event stream on a timer, and could find its session gone before the call does.
    if (options.method === "GET") return new Response(null, { status: 405 });
    if (!options.body?.includes("tools/call")) return fetch(url, options);
    const response = await fetch(url, options).catch((error) => serve().then(() => Promise.reject(error)));
    statuses.push(response.status);
    return response;
  }
  const agents = [];
  // Without discovery, the client uses an older protocol, whose session ends with the server.
  for (const protocolVersionDiscovery of [true, false]) {
    const transport = { type: "http", url: `http://127.0.0.1:${MCP_PORT}/mcp`, fetch: restarting };
    const client = await createMCPClient({ transport, protocolVersionDiscovery });
    t.after(() => client.close());
    agents.push(make({ tools: await client.tools() }));
  }
  server.kill("SIGKILL");
  await once(server, "exit");
  await script("go", { calls: [["c", "create_ticket", { title: "printer" }]] });
  assert.deepEqual(calls(await agents[0].start(), "status"), ["succeeded"]);
  await agents[1].start();
  assert.deepEqual([statuses.slice(0, 3), statuses.length > 3], [[200, 404, 400], true]);
  assert.equal(readFileSync(`${file}-http`, "utf8"), "printer\n");
});

test("transient provider errors are retried", async () => {
  const { app, start } = make({ stream: true });
  await script("go", { text: "one two three four", faults: [429, 503, "cut", "truncated"] });
  const runner = new Runner(app);
  const run = await start(runner);
  await runner.advance("119s");
  assert.deepEqual(await asked(), [0]);
  assert.equal(await run.result(), "one two three four");
  assert.equal((await asked()).length, 5);
  assert.deepEqual(run.chunks, ["one ", "two ", "three ", "four"].map((text) => ({ step: "bot:model", data: { type: "text", text, agent: "bot" } })));
});

test("errors of the account are retried, and those of the request are not", async () => {
  await script("go", { faults: [401, 402, 403, "no credit", 400] });
  await assert.rejects((await make().start()).result());
  assert.equal((await asked()).length, 5);
});

test("a final provider error keeps its type", async () => {
  for (const [status, requests] of [[400, 1], [500, 2]]) {
    const { app, agent, start } = make({}, { retry: { attempts: 2 } });
    app.task("catch", () => agent.generate({ prompt: "go" }).catch((error) => APICallError.isInstance(error) && error.statusCode));
    await script("go", { faults: [status, status] });
    assert.equal(await (await new Runner(app).start("catch")).result(), status);
    assert.equal((await asked()).length, requests);
    await script("go", { text: "recovered", faults: Array(requests).fill(status) });
    const run = await start();
    await assert.rejects(run.result(), ({ failure }) => failure.reason === "step_failed");
    await run.retry();
    assert.equal(await run.result(), "recovered");
  }
});

test("hooks cannot escape the adapter", async () => {
  await script("go", PAY);
  const run = await make({ prepareStep: () => ({ model: provider("other") }) }, { pure: ["prepareStep"] }).start();
  assert.deepEqual([await seen(run), await asked()], [["paid 5"], [0, 1]]);
  const prepareCall = (call) => ({ ...call, tools: { pay: simple(() => "not durable") } });
  await assert.rejects((await make({ prepareCall }, { pure: ["prepareCall"] }).start()).result(), /tool pay would not be durable/);
  const app = new App();
  const settings = durable(app, "bot", { model });
  app.task("ask", () => streamText({ ...settings, prompt: "go", tools: { pay: simple(() => "not durable") } }).text);
  await assert.rejects((await new Runner(app).start("ask")).result(), /tool pay would not be durable/);
});

test("an agent that loses a race starts nothing more", async () => {
  const { app, agent } = make();
  for (const [name, answer] of Object.entries({
    promise: () => agent.generate({ prompt: "go" }),
    stream: () => async () => (await agent.stream({ prompt: "go" })).text,
  })) {
    app.task(name, async (ctx) => {
      const { key } = await ctx.race({ answer: answer(), late: ctx.sleep("1h") });
      await ctx.signal("end");
      return key;
    });
    await script("go", PAY);
    const runner = new Runner(app);
    runner.injectUnknown("c1");
    const run = await runner.start(name);
    await runner.advance("2h");
    await run.resolve("c1", "paid");
    await run.signal("end");
    assert.deepEqual([await run.result(), await asked()], ["late", [0]]);
  }
});

test("an agent works only in a task function", async () => {
  const { app, agent } = make();
  app.task("step", (ctx) => ctx.step("ask", () => agent.generate({ prompt: "go" })));
  app.task("late", () => make());
  await script("go");
  await assert.rejects(agent.generate({ prompt: "go" }), /must be used in a task function/);
  await assert.rejects((await new Runner(app).start("step")).result(), /must be used in a task function/);
  await assert.rejects((await new Runner(app).start("late")).result(), /when the application is loaded/);
  assert.deepEqual(await asked(), []);
});

/** The task "ask" has one conversation before the signal "next", and one after it. */
function build(settings, options, how = "generate") {
  const app = new App();
  const given = { model, stopWhen: stepCountIs(9), ...settings };
  const agent = durable(app, "bot", how === "settings" ? given : new ToolLoopAgent(given), options);
  const ask = async (prompt) => (await (how === "settings" ? generateText({ ...agent, prompt }) : agent[how]({ prompt }))).text;
  app.task("ask", async (ctx) => {
    const first = await ask("go");
    await ctx.signal("next");
    return [JSON.parse(first), await ask("again")];
  });
  return app;
}

/** Lets another build continue a run of the application. */
function deploy(app, later) {
  Object.assign(app.tasks.get("ask"), later.tasks.get("ask"));
  app.tools.clear();
  for (const [name, value] of later.tools) app.tools.set(name, value);
}

test("what is approved is what runs", async () => {
  class Money {
    constructor(cents) {
      this.cents = cents;
    }
  }
  for (const [wrap, factor, approved, result] of [
    [Number, 1000, 500, /^\{"amount":500,"unit":"EUR","added":1\}$/],
    [(cents) => new Money(cents), 1000, { cents: 500 }, /would now get other arguments/],
  ]) {
    const version = (unit, times, more) => {
      const inputSchema = z.object({ amount: z.coerce.number().transform((n) => wrap(n * times)), unit: z.string().default(unit), ...more });
      return build({ tools: { pay: tool({ inputSchema, execute: (input) => input }) } }, { tools: { pay: { approval: "required" } } });
    };
    await script("go", { calls: [["c1", "pay", { amount: "5" }]] });
    await script("again", { text: "done" });
    const app = version("EUR", 100);
    const runner = new Runner(app);
    const [run, unchanged] = [await runner.start("ask"), await runner.start("ask")];
    assert.deepEqual(run.calls.get("c1").request.arguments, { amount: approved, unit: "EUR" });
    const finish = async (one) => (await one.approve("c1"), await one.signal("next"), (await one.result())[0][0]);
    assert.deepEqual(JSON.parse(await finish(unchanged)), { amount: approved, unit: "EUR" });
    deploy(app, version("USD", factor, { added: z.number().default(1) }));
    assert.match(await finish(run), result);
  }
});

for (const how of ["generate", "stream", "settings"])
  test(`recorded calls replay after their tools change (${how})`, async () => {
    const tools = (n) => Object.fromEntries(["read", "write"].map((name) => [name, tool({ inputSchema: z.object({ n }), execute: (input) => `${name} ${input.n}` })]));
    const offered = [];
    const spy = createOpenAICompatible({ name: "local", baseURL: MODEL_URL, fetch: (url, init) => (offered.push(JSON.parse(init.body).tools), fetch(url, init)) });
    for (const [settings, options, again] of [
      [{ model: spy("scripted") }, {}, /does not exist/],
      [{ tools: { other: simple(() => 1) }, activeTools: ["other"] }, {}, /does not exist/],
      [{ model: spy("scripted"), tools: tools(z.number()), prepareCall: (call) => (call.prompt === "go" ? call : { ...call, tools: {} }) }, { pure: ["prepareCall"] }, how === "settings" ? /write 3/ : /unavailable/],
      [{ tools: tools(z.number()) }, { tools: { write: { readOnly: true } } }, /write 3/],
      [{ tools: tools(z.boolean()) }, { tools: { read: { readOnly: true } } }, /Invalid input/],
    ]) {
      await script("go", { calls: [["c1", "write", { n: "many" }]] }, { calls: [["c0", "read", { n: 1 }], ["c1", "write", { n: 2 }]] });
      await script("again", { calls: [["c1", "write", { n: 3 }]] });
      const app = build({ tools: tools(z.number()) }, { tools: { read: { readOnly: true } } }, how);
      const run = await new Runner(app).start("ask");
      deploy(app, build(settings, options, how));
      await run.signal("next");
      const [first, second] = await run.result();
      assert.deepEqual(first.slice(1), ["read 1", "write 2"]);
      assert.match(second, again);
    }
    assert.deepEqual(offered.filter(Boolean).length, how === "settings" ? 2 : 0, "the model is offered no stand-in");
  });

test("a journal of the first format replays", async () => {
  const tools = { pay: tool({ inputSchema: z.object({ cents: z.number() }), execute: assert.fail }), read: simple(assert.fail) };
  await replay(build({ tools }, { tools: { read: { readOnly: true } } }), JSON.parse(readFileSync(FIRST_FORMAT, "utf8")).typescript);
});

test("keys keep their order", async () => {
  const ranked = [{ zebra: 1, ox: { long: 2, a: [{ bb: 1, c: 2 }] }, 7: 0 }, { $holdfast_order: "mine", b: 1 }];
  for (const value of [ranked, ...ranked]) {
    const rank = tool({ inputSchema: z.object({ given: z.any() }), execute: ({ given }) => given });
    await script("go", { calls: [["c1", "rank", { given: value }]] });
    assert.deepEqual(await seen(await make({ tools: { rank } }).start()), [JSON.stringify(value)]);
  }
});

test("the AI SDK's timeouts and signals are refused before they matter", async () => {
  assert.throws(() => make({ timeout: 15_000 }), /would count waits for approval/);
  const given = [{ timeout: 600_000 }, { timeout: { stepMs: 500 } }, { abortSignal: new AbortController().signal }, { timeout: { toolMs: 600_000 } }];
  for (const how of ["generate", "stream"])
    for (const options of given) {
      const { app, agent } = make();
      app.task("hurried", async () => (await agent[how]({ prompt: "go", ...options })).text);
      await script("go", PAY);
      const run = await new Runner(app).start("hurried");
      await assert.rejects(run.result(), /would count waits for approval/);
      assert.deepEqual([await asked(), run.calls.size], [options.timeout?.toolMs ? [0] : [], 0]);
    }
});

test("wrong settings are refused", () => {
  assert.throws(() => make({}, { tools: { pay: { readOnly: true, aproval: "required" } } }), /no setting "aproval"/);
  assert.throws(() => make({}, { tools: { pay: { approval: true } } }), /must be "none" or "required"/);
  assert.throws(() => make({}, { tools: { pya: {} } }), /no tool "pya"; it has pay/);
  assert.throws(() => make({}, { tools: { pay: { approval: "required", readOnly: true } } }), /must be a ledger call/);
  assert.throws(() => make({}, { tools: { pay: { budget: 3, readOnly: true } } }), /"budget", so it must be a ledger call/);
  assert.throws(() => make({ tools: { ask: simple(undefined) } }, { tools: { ask: { keyBudget: 3 } } }), /must be a ledger call/);
});

test("a limit makes a read-only tool a call, and a wrong pointer gets a warning", (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const read = simple(() => 1, { metadata: { annotations: { readOnlyHint: true } } });
  const { app } = make({ tools: { read } }, { tools: { read: { budget: 3, budgetOf: "/cents" }, pay: { budget: 3, budgetOf: "/arguments/cents" } } });
  assert.equal(app.tools.get("bot-read").options.capability, "safe_to_repeat");
  const input = z.object({ order: z.object({ id: z.bigint(), cents: z.number().default(500) }) });
  const grant = app.tool("grant", { input, budget: 9, budgetOf: "/order/cents", keyBy: "/order/customer" }, () => {});
  assert.equal(grant.options.budget_default, "500");
  assert.deepEqual(
    warn.mock.calls.map((call) => call.arguments[1].split(" matches nothing")[0]),
    ["tool bot-read: budgetOf = /cents", "tool grant: keyBy = /order/customer"],
  );
});
