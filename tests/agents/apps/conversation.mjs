// conversation.py with the Vercel AI SDK.
import { randomBytes } from "node:crypto";
import { stepCountIs, tool, ToolLoopAgent } from "ai";
import { App } from "holdfast-sdk";
import { durable } from "holdfast-sdk/ai";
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

async function converse(chosen, turns) {
  times.length = 0;
  await chosen.generate({ prompt: String(turns) });
  return times;
}

app.task("agent", async (ctx, { turns, wait }) => {
  const result = await converse(agent, turns);
  if (wait) await ctx.signal("end");
  return result;
});
app.serve();
