// conversation.py with the Vercel AI SDK.
import { randomBytes } from "node:crypto";
import { stepCountIs, tool, ToolLoopAgent } from "ai";
import { App } from "holdfast-sdk";
import { durable, respond as answerTurn } from "holdfast-sdk/ai";
import { chatTask } from "holdfast-sdk/chat";
import { z } from "zod";

const app = new App();
const times = [];
const message = (kind, turn) => randomBytes(9990).toString("hex") + `<${kind} ${turn}>`.padStart(20);
const write = ({ turn }) => message("result", turn);

function answer(turn) {
  times.push(performance.now() / 1000);
  return message("answer", turn);
}

function respond({ prompt }) {
  const turn = prompt.length >> 1;
  const call = { type: "tool-call", toolCallId: `call_${turn}`, toolName: "write", input: JSON.stringify({ turn }) };
  const calls = turn < Number(prompt[0].content[0].text) ? [call] : [];
  return {
    content: [{ type: "text", text: answer(turn) }, ...calls],
    finishReason: { unified: calls.length ? "tool-calls" : "stop" },
    usage: { inputTokens: { total: 1 }, outputTokens: { total: 1 } },
    warnings: [],
  };
}

const plain = new ToolLoopAgent({
  model: { specificationVersion: "v4", provider: "test", modelId: "test", supportedUrls: {}, doGenerate: async (call) => respond(call) },
  tools: { write: tool({ inputSchema: z.object({ turn: z.number() }), execute: write }) },
  stopWhen: stepCountIs(10_000),
});
const agent = durable(app, "long", plain);
const plainWrite = app.tool("plain_write", (_op, request) => write(request));

async function converse(chosen, turns) {
  times.length = 0;
  await chosen.generate({ prompt: String(turns) });
  return times;
}

const loop = app.task("loop", async (ctx, { turns }) => {
  times.length = 0;
  const history = [];
  for (let turn = 0; turn < turns; turn++)
    history.push(await ctx.step("model", () => answer(turn)), await ctx.call(`call_${turn}`, plainWrite, { turn }));
  await ctx.step("model", () => answer(turns));
  return times;
});
app.task("parking", { maxConcurrency: 10 }, loop.run);
app.task("agent", async (ctx, { turns, wait }) => {
  const result = await converse(agent, turns);
  if (wait) await ctx.signal("end");
  return result;
});
app.task("framework", (ctx, { turns }) => ctx.step("all", () => converse(plain, turns)));

async function doStream() {
  const text = ["start", "delta", "end"].map((phase) => ({ type: `text-${phase}`, id: "0" }));
  text[1].delta = randomBytes(250).toString("hex");
  const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
  return { stream: ReadableStream.from([...text, { type: "finish", finishReason: { unified: "stop" }, usage }]) };
}
const brief = durable(app, "brief", new ToolLoopAgent({ model: { ...plain.settings.model, doStream } }));
chatTask(app, "chat", (_ctx, turn) => answerTurn(brief, turn));
app.serve();
