// masked.py with the Vercel AI SDK.
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { tool, ToolLoopAgent } from "ai";
import { App } from "holdfast-sdk";
import { durable } from "holdfast-sdk/ai";
import { z } from "zod";

const tools = {
  read: tool({ inputSchema: z.object({ card: z.string() }), execute: () => ({ token: "SECRET-read", state: "open" }) }),
  pay: tool({
    inputSchema: z.object({ card: z.string(), cents: z.number(), unit: z.string().default("EUR") }),
    contextSchema: z.object({ user: z.string(), key: z.string() }),
    execute: ({ card }, { context }) => ({ token: `SECRET-${(card + context.key).length}`, id: "R-1" }),
  }),
};
const model = createOpenAICompatible({ name: "local", baseURL: process.env.MODEL_URL })("scripted");
const plain = new ToolLoopAgent({ model, tools, toolsContext: { pay: { user: "ada", key: "SECRET-key" } } });

const app = new App();
const agent = durable(app, "bot", plain, { tools: { read: { readOnly: true }, pay: { approval: "required", messages: true } } });
app.task("ask", async () => {
  const steps = await (await agent.stream({ prompt: "go" })).steps;
  return JSON.stringify(steps.at(-2).toolResults[0].output).replace("SECRET", "secret");
});
app.serve();
