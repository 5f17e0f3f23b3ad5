// Compiled, not executed: durable() keeps the AI SDK's types.
import { tool, ToolLoopAgent } from "ai";
import { App } from "holdfast-sdk";
import { durable, generateText, recorded, respond } from "holdfast-sdk/ai";
import { chatTask } from "holdfast-sdk/chat";
import { z } from "zod";

const app = new App();
const tools = { pay: tool({ inputSchema: z.object({ cents: z.number() }), execute: ({ cents }) => cents }) };
const agent = durable(app, "a", new ToolLoopAgent({ model: "a/b", tools }), { tools: { pay: { readOnly: true } } });
const settings = durable(app, "b", { model: "a/b", tools }, { tools: { pay: { capability: "safe_to_repeat" } } });
// @ts-expect-error there is no such tool
durable(app, "c", { model: "a/b", tools }, { tools: { pya: {} } });

chatTask<{ account: string }>(app, "chat", async (_ctx, turn): Promise<string> => {
  const result = await respond(agent, turn, { onFinish: recorded("bill", ({ usage }) => usage.totalTokens) });
  return turn.context.account + (await result.text);
});

app.task("ask", async (): Promise<number[]> => {
  const results = [await agent.generate({ prompt: "" }), await generateText({ ...settings, prompt: "" })];
  return results.flatMap((result) => result.staticToolResults.map(({ output }) => output));
});
