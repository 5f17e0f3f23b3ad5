// Answers a turn of a chat with an agent.
import { forModel, type Turn } from "../chat/turn.js";
import { isDurableModel } from "./model.js";
import { fromJson, type Part, toJson } from "./response.js";
import { misuse } from "./task.js";

interface Result {
  fullStream: AsyncIterable<Part>;
  responseMessages: PromiseLike<unknown[]>;
  output: PromiseLike<unknown>;
}

function question({ text, attachments }: Turn): object {
  const files = attachments.map(({ data, mediaType, name }) => ({ type: "file", data, mediaType, filename: name }));
  return { role: "user", content: files.length ? [...(text ? [{ type: "text", text }] : []), ...files] : text || "[attachment]" };
}

function messagesOf(turn: Turn): unknown[] {
  return [question(turn), ...fromJson<unknown[]>(turn.items), ...(turn.note ? [{ role: "assistant", content: turn.note }] : [])];
}

/**
 * Runs a durable ToolLoopAgent on the turn's message and window, and keeps its answer for later turns. `call` has
 * further arguments of agent.stream(), such as `options`. A structured output is shown as the part `data-output`.
 */
export async function respond<Call, Streamed>(
  agent: { stream(call: Call): PromiseLike<Streamed>; settings: { model: unknown; output?: unknown } },
  turn: Turn,
  call?: Omit<Call, "prompt" | "messages">,
): Promise<Streamed> {
  if (!isDurableModel(agent.settings?.model)) throw misuse("respond() takes a ToolLoopAgent that durable() has returned");
  const streamed = await agent.stream({ ...call, messages: [...forModel(turn).flatMap(messagesOf), question(turn)] } as Call);
  const result = streamed as Result;
  const unanswered = new Map<unknown, unknown>();
  const errors: unknown[] = [];
  for await (const part of result.fullStream) {
    if (part.type === "error") errors.push(part.error);
    else if (part.type === "tool-call" && !part.providerExecuted) unanswered.set(part.toolCallId, part.toolName);
    else if (/^tool-(result|error|output-denied)$/.test(part.type)) unanswered.delete(part.toolCallId);
  }
  if (errors.length) throw errors[0];
  for (const tool of unanswered.values())
    throw misuse(`in a chat, tool ${tool} needs execute, and the setting approval: "required" in place of needsApproval`);
  turn.items.push(...(toJson(await result.responseMessages) as unknown[]));
  if (agent.settings.output) turn.show("output", await result.output);
  return streamed;
}
