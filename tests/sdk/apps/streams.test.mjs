// "runner:" needs nothing. "client:" needs the pods of test_streams.py.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Client, NoReply, TaskNotFound, writeChunk } from "holdfast-sdk";
import { Blocked, eachCrash, Runner } from "holdfast-sdk/testing";

function start(body, runner = (app) => new Runner(app)) {
  const app = new App();
  return runner(app).start(app.task("task", body));
}

test("runner: chunks, state and replies are the same at every crash point", async () => {
  const app = new App();
  let attempts;
  const chat = app.task("chat", async (ctx) => {
    ctx.setState("waiting");
    const request = await ctx.request("ask");
    const write = () => {
      writeChunk(attempts++ ? "good" : "bad");
      if (attempts === 1) throw new Error("first");
    };
    await ctx.step("say", write);
    request.reply(request.payload + 1);
    request.reply("ignored");
    ctx.setState({ asked: request.payload });
    await ctx.signal("bye");
  });
  for (const runner of eachCrash(app)) {
    attempts = 0;
    const run = await runner.start(chat);
    assert.equal(run.state, "waiting");
    assert.equal(await run.request("ask", 1), 2);
    assert.deepEqual([run.chunks, run.state], [[{ step: "say", data: "good" }], { asked: 1 }]);
    await assert.rejects(run.request("other"), Blocked);
    await assert.rejects(run.request("bye"), NoReply);
  }
});

test("runner: an attempt that has ended writes nothing", async () => {
  let late;
  const run = await start(async (ctx) => {
    let release;
    await ctx.step("first", () => void (late = new Promise((resolve) => (release = resolve)).then(() => writeChunk(1))));
    await ctx.step("second", () => (release(), late.then(() => writeChunk(2))));
  });
  await run.result();
  assert.deepEqual(run.chunks, [{ step: "second", data: 2 }]);
});

test("runner: misuse and oversized values are refused", async () => {
  const large = "é".repeat(125_000);
  const run = await start(async (ctx) => {
    assert.throws(() => writeChunk(1), /only inside a step/);
    assert.throws(() => ctx.setState(large.repeat(4)), /the state exceeds 250000 bytes/);
    assert.throws(() => ctx.setState("\0"), /cannot be stored/);
    await ctx.step("check", () => {
      assert.throws(() => ctx.setState(1), /inside a step/);
      assert.throws(() => writeChunk(large), /the chunk exceeds 250000 bytes/);
      assert.throws(() => writeChunk(NaN), TypeError);
    });
  });
  await run.result();
  assert.deepEqual([run.chunks, run.state], [[], null]);
});

test("runner: the chunk of a tool does not make its outcome unknown", async () => {
  const tools = { pay: () => (writeChunk(NaN), "paid") };
  const run = await start((ctx) => ctx.call("pay", "pay"), (app) => new Runner(app, { tools }));
  assert.deepEqual([await run.result(), run.chunks], ["paid", []]);
});

test("client: stream, state and request", async (t) => {
  const client = new Client();
  t.after(() => client.close());
  const { taskId } = await client.submit("chat");
  assert.equal((await client.request(taskId, "ask", "one\u2028")).echo, "one\u2028");
  assert.deepEqual(await client.state(taskId), { turns: 1 });
  assert.deepEqual(await client.progress(taskId), {});
  const later = { signalId: `${taskId}-later` };
  await assert.rejects(client.request(taskId, "ask", "later", { ...later, timeout: 50 }), { name: "TimeoutError" });
  await client.signal(taskId, "now");
  assert.equal((await client.request(taskId, "ask", "later", later)).turn, 2);

  let after;
  for await (const event of client.stream(taskId)) {
    if (event.type !== "chunk") continue;
    assert.deepEqual([event.step, event.index, event.data], ["echo", 0, "one\u2028"]);
    after = event.position;
    break;
  }
  const abort = new AbortController();
  const aborted = client.stream(taskId, { signal: abort.signal });
  await aborted.next();
  abort.abort();
  await assert.rejects(async () => {
    for await (const event of aborted) assert.notEqual(event.type, "end");
  }, /abort/);

  await assert.rejects(client.request(taskId, "ask"), NoReply);
  const rest = [];
  for await (const event of client.stream(taskId, { after })) rest.push(event);
  assert.deepEqual(
    rest.map(({ type, data }) => [type, data.status ?? data]),
    [["state", { turns: 2 }], ["chunk", "later"], ["end", "succeeded"]],
  );
  assert.equal((await client.stream(taskId, { after: rest.at(-1).position }).next()).done, true);
  await assert.rejects(client.state("nobody"), TaskNotFound);
});
