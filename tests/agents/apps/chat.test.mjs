// Chats and replays of the Vercel AI SDK adapter under the test runner. MODEL_URL is tests/agents/model_server.py.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { createAnthropic } from "@ai-sdk/anthropic";
import { createOpenAI } from "@ai-sdk/openai";
import { generateText, Output, registerTelemetry, tool, ToolLoopAgent } from "ai";
import { ApiError, App } from "holdfast-sdk";
import { durable, generateText as generate, recorded, respond, streamText as stream } from "holdfast-sdk/ai";
import { Chats, chatTask } from "holdfast-sdk/chat";
import { eachCrash, replay, Runner } from "holdfast-sdk/testing";
import { z } from "zod";

const { MODEL_URL } = process.env;
const local = { baseURL: MODEL_URL, apiKey: "none" };
const model = createOpenAI(local).chat("scripted");
const PAY = { calls: [["c1", "pay", { cents: 5 }]] };
const APPROVAL = { tools: { pay: { approval: "required" } } };

const script = (prompt, ...turns) => fetch(`${MODEL_URL}/scripts/${prompt}`, { method: "PUT", body: JSON.stringify(turns) });
const asked = async (prompt) => (await fetch(`${MODEL_URL}/scripts/${prompt}`)).json();
const sent = async (prompt) => (await fetch(`${MODEL_URL}/requests/${prompt}`)).text();
const say = (run, text, ...parts) => run.request("message", { message: { id: text, role: "user", parts: [{ type: "text", text }, ...parts] } });

function make({ pay: more, ...settings } = {}, options = {}, answer = respond) {
  const [app, payments] = [new App(), []];
  const pay = tool({ inputSchema: z.object({ cents: z.number() }), execute: ({ cents }) => `receipt ${payments.push(cents)}`, ...more });
  const agent = durable(app, "bot", new ToolLoopAgent({ model, tools: { pay }, ...settings }), options);
  chatTask(app, "chat", (_ctx, turn) => answer(agent, turn));
  return { app, agent, payments, start: (runner = new Runner(app)) => runner.start("chat") };
}

/** The runner replays the task after its sleep. */
function replayed(app, work) {
  app.task("ask", async (ctx) => {
    const result = await work(ctx);
    await ctx.sleep("1h");
    return result;
  });
  return new Runner(app).start("ask");
}

test("a crash at each point leaves the same history", async () => {
  const { app, start } = make({ pay: { execute: () => "paid" } }, { tools: { pay: { capability: "safe_to_repeat" } } });
  await script("one", PAY, { text: "first" });
  await script("two", { text: "second" });
  for (const runner of eachCrash(app)) {
    const run = await start(runner);
    await say(run, "one");
    await say(run, "two");
    await runner.advance("1h");
    assert.deepEqual(JSON.parse(await sent("two")).map(({ content }) => content || ""), ["one", "", "paid", "first", "two"]);
    assert.deepEqual([run.state.turn, run.state.status], ["two", "done"]);
    assert.doesNotMatch(JSON.stringify(run.history().journal), /bot:model/);
  }
});

test("Stop withdraws an unapproved call, and waits for one that was sent", async () => {
  const { app, start, payments } = make({}, APPROVAL);
  for (const prompt of ["one", "two"]) await script(prompt, PAY);
  await script("three", { text: "ok" });
  const runner = new Runner(app);
  const run = await start(runner);
  await say(run, "one");
  const first = run.calls.get("c1");
  assert.deepEqual(run.chunks.map(({ data }) => data.type), ["turn-start", "tool-call", "approval-request"]);
  await run.signal("stop", "one");
  await run.signal("stop", "one");
  await say(run, "two");
  runner.injectUnknown("c1");
  await run.approve("c1");
  await run.signal("stop", "two");
  assert.equal(run.state.status, "running");
  await run.resolve("c1", "receipt 1");
  await say(run, "three");
  assert.deepEqual([first.approval, payments, await asked("two")], ["withdrawn", [5], [0]]);
  assert.match(await sent("three"), /withdrawn and not executed.*returned \\"receipt 1/);
});

test("a failed turn keeps its effects and does not end the chat", async () => {
  await script("one", PAY, { faults: [400] });
  await script("two", { text: "ok" });
  const run = await make().start();
  await say(run, "one", { type: "file", mediaType: "image/png", url: "data:image/png;base64,QUJD" });
  assert.equal(run.state.status, "failed");
  await say(run, "two");
  assert.match(await sent("one"), /QUJD/);
  assert.match(await sent("two"), /^(?!.*QUJD).*receipt 1/);
});

test("the file of a stopped turn fails only one later turn", async () => {
  await script("file", PAY);
  await script("two", { faults: [400] });
  await script("three", { text: "ok" });
  const run = await make({}, APPROVAL).start();
  await say(run, "file", { type: "file", mediaType: "image/png", url: "data:image/png;base64,QUJD" });
  await run.signal("stop", "file");
  for (const prompt of ["two", "three"]) await say(run, prompt);
  assert.match(await sent("two"), /QUJD/);
  assert.doesNotMatch(await sent("three"), /QUJD/);
});

test("bad messages are refused, and a long answer is shortened", async () => {
  const run = await make({}, {}, (_, turn) => turn.say("x".repeat(5_250_000))).start();
  for (const payload of [null, 7, " ", { message: { id: "a", role: "system", parts: [] } }])
    assert.equal((await run.request("message", payload)).code, "invalid");
  assert.match((await say(run, "link", { type: "file", mediaType: "image/png", url: MODEL_URL })).error, /data: URL/);
  await say(run, "one");
  assert.equal((await say(run, "long", { type: "text", text: "x".repeat(16_750_000) })).code, "too_large");
  await say(run, "two");
  assert.deepEqual(run.history().input.turns.map(({ events }) => events[0].text.slice(-3)), ["ed]", "xxx"]);
});

const again = (run, id, text, retry) => run.request("message", { message: { id, role: "user", parts: [{ type: "text", text }] }, retry });
const questions = (run) => run.history().input.turns.map(({ message }) => message.parts[0].text);

test("an edit discards later turns unless one sent a call", async () => {
  const { start, payments } = make({}, APPROVAL);
  for (const prompt of ["denied", "stopped", "paid"]) await script(prompt, PAY);
  await script("hello", { text: "ok" });
  const run = await start();
  for (const prompt of ["hello", "denied"]) await say(run, prompt);
  await run.deny("c1", "no");
  await say(run, "stopped");
  await run.signal("stop", "stopped");
  await run.signal("stop", "denied"); // too late, and not meant for the edit
  await again(run, "denied", "paid", "r1");
  await run.approve("c1");
  assert.doesNotMatch(await sent("paid"), /denied/);
  await again(run, "lost", "stopped", "r2");
  await run.signal("stop", "r2");
  for (const id of ["hello", "denied"]) assert.equal((await again(run, id, "x", "r3")).code, "irreversible");
  assert.equal((await again(run, "lost", "x", 7)).code, "invalid");
  assert.deepEqual([questions(run), payments], [["hello", "paid", "stopped"], [5]]);
});

test("the window limits the model and not the page", async () => {
  const run = await make({}, {}, (agent, turn) => {
    turn[turn.text === "four" ? "history" : "window"] = turn.history.slice(-1);
    return respond(agent, turn);
  }).start();
  for (const prompt of ["one", "two", "three"]) {
    await script(prompt, { text: "ok" });
    await say(run, prompt);
  }
  assert.deepEqual(JSON.parse(await sent("three")).map(({ content }) => content), ["two", "ok", "three"]);
  assert.deepEqual(questions(run), ["one", "two", "three"]);
  await say(run, "four");
  assert.deepEqual(questions(run), ["three", "four"]);
});

test("a turn of release 0.4 loses its lone surrogates and cannot be edited", async () => {
  const old = { message: { id: "old", parts: [] }, status: "done", events: [], $agent: JSON.stringify({ note: "\ud83d \\ud83d \u{1f600}" }) };
  await script("new", { text: "ok" });
  const run = await new Runner(make().app).start("chat", { turns: [old] });
  await say(run, "new");
  assert.equal(JSON.parse(await sent("new"))[1].content, "\ufffd \\ud83d \u{1f600}");
  assert.equal((await again(run, "old", "x", "r")).code, "irreversible");
});

test("a chat that is full of text forgets its oldest turns", async () => {
  const old = (_, id) => ({ message: { id, parts: [{ type: "text", text: "x".repeat(980_000) }] }, status: "done", events: [], $agent: "{}" });
  const { app } = make({}, {}, (_, turn) => turn.say("x".repeat(100_000)));
  const run = await new Runner(app).start("chat", { turns: Array.from({ length: 17 }, old) });
  await say(run, "one");
  const kept = run.history().input.turns.map(({ message }) => message);
  assert.deepEqual([kept[0].id, kept[0].parts[0].text.slice(0, 8), kept.at(-1).id], [1, "[Earlier", "one"]);
});

test("a tool reads a full chat, and the journal has each file once", async () => {
  const seen = [];
  const execute = (_, { messages }) => seen.push(`${messages[0].content.slice(0, 19)} ${messages.at(-1).content[1].data.length}`);
  await script("old", { text: "ok" });
  await script("new", { calls: [...PAY.calls, ["c2", "pay", { cents: 6 }]] });
  const run = await make({ pay: { execute } }, APPROVAL).start();
  for (const text of ["old", "new"]) await say(run, text, { type: "file", mediaType: "image/png", url: `data:image/png;base64,${"A".repeat(8_800_000)}` });
  assert.ok(JSON.stringify(run.history().journal).length < 27_000_000); // with the signal and the turn's start
  await run.approve("c1");
  assert.deepEqual(seen, ["old\n[The attachment 6600000"]);
});

test("what the model refuses is not sent for ever", async () => {
  await script("paid", PAY, { faults: [400] });
  await script("rude", { faults: [400] });
  await script("next", { text: "ok" });
  const run = await make().start();
  for (const prompt of ["paid", "rude", "next"]) await say(run, prompt);
  assert.match(await sent("rude"), /paid.*receipt.*rude/);
  assert.match(await sent("next"), /^(?!.*(paid|receipt|rude)).*pay\(.*5}\): succeeded/);
});

test("an effect whose result is too large does not end the chat", async () => {
  await script("one", PAY);
  const run = await make({ pay: { execute: () => "x".repeat(17_000_000) } }).start();
  await say(run, "one", { type: "file", mediaType: "image/png", url: `data:image/png;base64,${"QUJD".repeat(3_000_000)}` });
  assert.equal(run.state.status, "done");
  assert.match(JSON.parse(await sent("one")).at(-1).content, /The call succeeded/);
});

test("a chat refuses functions that it cannot record", async () => {
  const withCall = (call) => (agent, turn) => respond(agent, turn, call);
  for (const [status, ...args] of [
    ["failed", { prepareStep() {} }],
    ["failed", { addedLater: { hook() {} } }],
    ["failed", { callOptionsSchema: z.object({ user: z.string().refine(Boolean) }) }],
    ["done", { callOptionsSchema: z.object({ user: z.email().trim() }) }],
    ["failed", { prepareCall: (call) => ({ ...call, prepareStep() {} }) }, { pure: ["prepareCall"] }],
    ["failed", { pay: { needsApproval: true } }],
    ["failed", {}, {}, withCall({ timeout: 1000 })],
    ["failed", {}, {}, withCall({ onFinish() {} })],
    ["done", {}, {}, withCall({ onFinish: recorded("bill", () => {}) })],
    ["done", { prepareStep() {} }, { pure: ["prepareStep"] }],
  ]) {
    await script("one", PAY);
    const { start, payments } = make(...args);
    const run = await start();
    await say(run, "one");
    assert.deepEqual([run.state.status, payments.length], [status, Number(status === "done")]);
  }
});

test("a chat refuses functions beside the settings, and registered telemetry", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  t.after(() => delete globalThis.AI_SDK_TELEMETRY_INTEGRATIONS);
  async function turn(call, more) {
    const app = new App();
    const settings = durable(app, "bot", { model });
    chatTask(app, "chat", async () => (await call({ ...settings, prompt: "one", ...more })).text);
    await script("one", { text: "ok" });
    const run = await new Runner(app).start("chat");
    await say(run, "one");
    return `${run.state.status} ${(await asked("one")).length} ${warn.mock.calls.at(-1)?.arguments}`;
  }
  for (const call of [generate, stream]) {
    assert.match(await turn(call, { model, onFinish: recorded("bill", () => {}) }), /^done 1/);
    assert.match(await turn(call, { onFinish() {} }), /^failed 0.*calls onFinish again/);
  }
  for (const more of [{}, { model, prepareStep() {} }]) assert.match(await turn(generateText, more), /^failed 0.*import generateText/);
  registerTelemetry({ onEnd() {} });
  assert.match(await turn(generate), /^failed 0.*calls telemetry again/);
});

for (const method of ["generate", "stream"])
  test(`the verdicts of schemas stand (${method})`, async () => {
    let calls = 0;
    const cents = z.number().refine((n) => ++calls && n > 0).transform((n) => 2 * n);
    const ask = async (agent) => (await agent[method]({ prompt: "go" })).output;
    const { app, agent, payments } = make({ pay: { inputSchema: z.object({ cents }) }, output: Output.object({ schema: z.object({ cents }) }) });
    await script("go", { calls: [["c0", "pay", { cents: -1 }]] }, PAY, { text: '{"cents": 3}' });
    const run = await replayed(app, () => ask(agent));
    calls = 0;
    assert.deepEqual([await run.result(), payments, calls], [{ cents: 6 }, [10], 0]);

    const next = make({ output: Output.object({ schema: z.object({ urgent: z.boolean() }) }) });
    next.app.task("ask", async (ctx) => {
      assert.deepEqual(await ask(next.agent), { cents: 6 });
      await ctx.sleep("1h");
    });
    await replay(next.app, run.history());
  });

for (const [name, turns] of Object.entries(JSON.parse(readFileSync(new URL("endings.json", import.meta.url)))))
  test(`finish reasons: ${name}`, async (t) => {
    t.mock.method(console, "warn", () => {});
    const text = "a b c d e f";
    for (const turn of turns) {
      const { app, agent } = make({ model: createOpenAI(local).chat(name) }, { requireFinishReason: turn.required });
      await script("go", { ...turn, text });
      const runner = new Runner(app);
      const run = await runner.start(app.task("ask", async () => (await agent.stream({ prompt: "go" })).text));
      if (turn.waitsAfter) {
        await runner.advance("30d");
        assert.equal((await asked("go")).length, turn.waitsAfter);
        assert.match(JSON.stringify(run.history()), new RegExp(turn.error ?? "requireFinishReason: false"));
      }
      assert.deepEqual([await run.result(), (await asked("go")).length], [text, turn.requests]);
    }
  });

test("finish reasons: three unusable bodies stop a request that does not stream", async (t) => {
  t.mock.method(console, "warn", () => {});
  const { app, agent } = make({ model: createOpenAI(local).chat("m") });
  await script("go", { faults: [200, 503, 200, 200], text: "a" });
  const runner = new Runner(app);
  await runner.start(app.task("ask", async () => (await agent.generate({ prompt: "go" })).text));
  await runner.advance("30d");
  assert.equal((await asked("go")).length, 4);
});

for (const [method, other] of [["generate", "stream"], ["stream", "generate"]]) {
  test(`a replay calls no callback again, and ${method} may become ${other}`, async () => {
    const calls = [];
    const hooks = (...names) => Object.fromEntries(names.map((name) => [name, () => !calls.push(name)]));
    const settings = { ...hooks("onStart", "onToolExecutionEnd", "stopWhen", "onFinish"), pay: hooks("onInputAvailable", "needsApproval") };
    const { app, agent } = make(settings);
    await script("go", PAY, { text: "all paid" });
    const run = await replayed(app, async () => (await agent[method]({ prompt: "go" })).text);
    assert.equal(await run.result(), "all paid");
    await replay(app, run.history());
    assert.deepEqual(calls.sort(), ["needsApproval", "onFinish", "onInputAvailable", "onStart", "onToolExecutionEnd", "stopWhen"]);

    const next = make();
    next.app.task("ask", async (ctx) => {
      assert.equal(await (await next.agent[other]({ prompt: "go" })).text, "all paid");
      await ctx.sleep("1h");
    });
    await replay(next.app, run.history());
  });

  test(`the AI SDK's approvals keep their IDs (${method})`, async () => {
    const { app, agent } = make({ pay: { needsApproval: true } });
    await script("go", { calls: [...PAY.calls, ["c2", "pay", { cents: 6 }]] });
    const ids = [];
    const run = await replayed(app, async () => {
      ids.push((await (await agent[method]({ prompt: "go" })).content).flatMap((part) => part.approvalId ?? []));
    });
    await run.result();
    assert.deepEqual([ids.length > 1, new Set(ids.flat()).size], [true, 2]);
  });
}

test("a slow callback does not swap the answers of parallel runs", async () => {
  const { app, agent } = make({ onStart: ({ messages }) => delay(messages[0].content === "slow" ? 200 : 0) });
  const prompts = ["slow", "fast"];
  for (const text of prompts) await script(text, { text });
  const run = await replayed(app, () => Promise.all(prompts.map(async (prompt) => (await agent.generate({ prompt })).text)));
  assert.deepEqual(await run.result(), prompts);
});

test("outside a chat, a function that a replay would call again makes the run wait", async () => {
  let current;
  for (const [settings, name] of [[{ onFinish: () => current.step("bill", () => 1) }, "onFinish"], [{ prepareStep() {} }, "prepareStep"]]) {
    const { app, agent } = make(settings);
    await script("go", { text: "hello" });
    const task = app.task("ask", { maxAttempts: 1 }, async (ctx) => ((current = ctx), (await agent.generate({ prompt: "go" })).text));
    const run = await new Runner(app).start(task);
    await assert.rejects(run.result(), (error) => error.name === "Blocked" && error.message.includes(`pure: ["${name}"]`));
  }
});

test("a pure callback that uses ctx is part of the task function", async () => {
  let current;
  let bills = 0;
  const { app, agent } = make({ onFinish: () => current.step("bill", () => ++bills) }, { pure: ["onFinish"] });
  await script("go", { text: "hello" });
  const run = await replayed(app, async (ctx) => ((current = ctx), (await agent.generate({ prompt: "go" })).text));
  assert.deepEqual([await run.result(), bills], ["hello", 1]);
});

test("a chat refuses a call that a replay would repeat", async () => {
  const uses = { ctx: (ctx) => ctx.uuid(), turn: (_, turn) => turn.say("hello"), context: (_, __, context) => context.list.push(1) };
  const cases = Object.values(uses).flatMap((use) => [[use, [], "failed", 1], [use, ["onStart"], "done", 2]]);
  for (const [use, pure, ...expected] of [...cases, [(_, __, { pool }) => (pool.busy = true), [], "done", 1]]) {
    let [calls, live] = [0];
    const runtimeContext = { list: [], pool: new EventEmitter() };
    const { app, agent } = make({ runtimeContext, onStart: () => use(...live, runtimeContext, calls++) }, { pure });
    chatTask(app, "patient", async (ctx, turn) => {
      live = [ctx, turn];
      await respond(agent, turn);
      await ctx.sleep("1h");
    });
    await script("one", { text: "ok" });
    const runner = new Runner(app);
    const run = await runner.start("patient");
    await say(run, "one");
    await runner.advance("2h");
    assert.deepEqual([run.state.status, calls], expected, String(use));
  }
});

test("a tool that changes its context fails a turn, and only warns in another task", async (t) => {
  const logged = [];
  for (const level of ["warn", "error"]) t.mock.method(console, level, (...parts) => logged.push(parts.join(" ")));
  const isNamed = () => logged.splice(0).some((line) => line.includes('pure: ["pay"]'));
  const readOnly = { tools: { pay: { readOnly: true } } };
  const exact = { tools: { pay: { resultSchema: { type: "string" } } } };
  const unstored = { context: { store: () => "ada", restore: () => ({ list: [] }) } };
  const cases = [[{}, "failed", 1], [readOnly, "failed", 1], [exact, "failed", 0]];
  const accepted = [unstored, ...cases.map(([options]) => ({ ...options, pure: ["pay"] }))];
  for (const [options, status, count] of [...cases, ...accepted.map((options) => [options, "done", 1])]) {
    let calls = 0;
    const execute = (_, { context }) => `receipt ${context.list.push(++calls)}`;
    const { app, agent, start } = make({ pay: { execute }, toolsContext: { pay: { list: [] } } }, options);
    await script("one", PAY, { text: "ok" });
    await script("two", { text: "ok" });
    const run = await start();
    await say(run, "one");
    assert.deepEqual([run.state.status, calls, isNamed()], [status, count, status === "failed"], JSON.stringify(options));
    await say(run, "two");
    assert.equal(run.state.status, "done");
    if (!options.tools) assert.match(await sent("two"), /(returned \\|"content": )"receipt 1/);
    logged.length = 0;
    const task = await replayed(app, async () => (await agent.generate({ prompt: "one" })).text);
    assert.deepEqual([await task.result(), isNamed()], ["ok", status === "failed"]);
  }
});

test("a tool that changes its context after its timeout fails a turn", async (t) => {
  for (const level of ["warn", "error"]) t.mock.method(console, level, () => {});
  for (const [changes, ...expected] of [[3, "failed", 3], [0, "done", 3]]) {
    let calls = 0;
    const context = { list: [] };
    const execute = (_, { abortSignal }) =>
      new Promise((resolve) => abortSignal.addEventListener("abort", () => resolve(++calls === changes && context.list.push(1))));
    const { app } = make({ pay: { execute }, toolsContext: { pay: context } }, { tools: { pay: { readOnly: true, timeout: "10ms" } } });
    await script("one", PAY, { text: "ok" });
    const runner = new Runner(app);
    const run = await runner.start("chat");
    await say(run, "one");
    await runner.advance("1m");
    assert.deepEqual([run.state.status, calls], expected);
  }
});

test("a route answers an ApiError with 503", async (t) => {
  const { mock } = t.mock.method(console, "warn", () => {});
  const fail = () => Promise.reject(new ApiError("internal detail"));
  const chats = new Chats({ needApi: () => ({ request: fail }), status: fail }, "chat");
  for (const response of [await chats.messages("c"), await chats.resume("c")])
    assert.deepEqual([response.status, await response.text()], [503, "The chat is unavailable. Please reload the page."]);
  assert.match(String(mock.calls[0].arguments), /internal detail/);
});

test("a tool that changes its context and then refuses the call fails a turn", async (t) => {
  t.mock.method(console, "error", () => {});
  const execute = (_, { context }) => {
    throw new Error(`declined ${context.list.push(1)}`);
  };
  for (const [pure, status] of [[[], "failed"], [["pay"], "done"]]) {
    const { start } = make({ pay: { execute }, toolsContext: { pay: { list: [] } } }, { tools: { pay: { rejected: () => true } }, pure });
    await script("one", PAY, { text: "ok" });
    const run = await start();
    await say(run, "one");
    assert.equal(run.state.status, status);
  }
});

test("an error is replayed until the task is retried", async () => {
  let calls = 0;
  const caught = [];
  const { app, agent } = make({ stopWhen: () => calls++ > 0 || Promise.reject(Object.assign(new RangeError("over"), { code: 7 })) });
  await script("go", PAY);
  const note = (error) => (caught.push([error instanceof RangeError, error.code, calls]), Promise.reject(error));
  app.task("ask", async (ctx) => void (await agent.generate({ prompt: "go" }).catch(note).finally(() => ctx.sleep("1h"))));
  await (await new Runner(app).start("ask")).result();
  assert.deepEqual([caught.length > 1, new Set(caught.map(String)), calls], [true, new Set(["true,7,1"]), 2]);
});

test("a replay repeats neither a download nor the request of another model", async () => {
  const app = new App();
  let downloads = 0;
  const download = async (files) => files.map(() => ({ data: Buffer.from([++downloads]), mediaType: "image/png" }));
  const settings = durable(app, "bot", { model, experimental_download: download });
  const content = [{ type: "text", text: "go" }, { type: "file", mediaType: "image/png", data: new URL(MODEL_URL) }];
  await script("go", { text: "hello" });
  const run = await replayed(app, async () => (await generate({ ...settings, model, messages: [{ role: "user", content }] })).text);
  assert.deepEqual([await run.result(), await asked("go"), downloads], ["hello", [0], 1]);
});

test("a stream that ends early is requested again", async () => {
  const text = "only if you return the item by Friday";
  for (const one of [model, createOpenAI(local)("scripted"), createAnthropic(local)("claude-sonnet-4-5")]) {
    const { app, agent } = make({ model: one });
    await script("go", { text, faults: ["truncated"] });
    const run = await replayed(app, async () => (await agent.stream({ prompt: "go" })).text);
    assert.deepEqual([await run.result(), await asked("go")], [text, [0, 0]]);
  }
});

test("only a single request that could not connect is sent again", async (t) => {
  const [closed, rude] = [createServer(), createServer((request) => request.socket.destroy())];
  const urls = [];
  for (const server of [closed, rude]) {
    await once(server.listen(0, "127.0.0.1"), "listening");
    urls.push(`http://127.0.0.1:${server.address().port}`);
  }
  closed.close();
  t.after(() => rude.close());
  for (const [url, singleRequest, status] of [[urls[0], true, "succeeded"], [urls[0], undefined, "unknown"], [urls[1], true, "unknown"]]) {
    let attempts = 0;
    const { app, start } = make({ pay: { execute: () => (attempts++ ? "paid" : fetch(url)) } }, { tools: { pay: { singleRequest } } });
    await script("one", PAY);
    const runner = new Runner(app);
    const run = await start(runner);
    await say(run, "one");
    await runner.advance("10m");
    assert.deepEqual([run.state.status, attempts], status === "unknown" ? ["running", 1] : ["done", 2]);
  }
});
