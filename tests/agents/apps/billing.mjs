// examples/agent with the Vercel AI SDK.
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { tool, ToolLoopAgent } from "ai";
import { App } from "holdfast-sdk";
import { currentOperation, durable, respond } from "holdfast-sdk/ai";
import { chatTask } from "holdfast-sdk/chat";
import { z } from "zod";

const { BANK_URL, OPENAI_BASE_URL } = process.env;
const billing = new ToolLoopAgent({
  model: createOpenAICompatible({ name: "local", baseURL: OPENAI_BASE_URL })("scripted"),
  tools: {
    list_invoices: tool({ inputSchema: z.object({}), execute: async () => (await fetch(`${BANK_URL}/invoices`)).json() }),
    pay_invoice: tool({
      inputSchema: z.object({ invoice: z.number(), cents: z.number() }),
      async execute(payment) {
        const headers = { "Idempotency-Key": currentOperation().key };
        return (await fetch(`${BANK_URL}/payments`, { method: "POST", headers, body: JSON.stringify(payment) })).json();
      },
    }),
  },
});

const app = new App();
const agent = durable(app, "billing", billing, {
  tools: {
    list_invoices: { readOnly: true },
    pay_invoice: { capability: "idempotency_key", retention: "23h", approval: "required" },
  },
});
app.task("chat", async (_ctx, { text }) => (await agent.stream({ prompt: text })).text);
chatTask(app, "support", (_ctx, turn) => respond(agent, turn));
app.serve();
