// The web server's side of a chat. It keeps no state, so any process can serve any request.
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { type Api, ApiError, type Approval } from "../api.js";
import type { Client } from "../client.js";
import { stringify } from "../json.js";
import { follow } from "../streams.js";
import { encode, plain } from "../values.js";
import { eventStream, orRefusal, Refusal } from "./responses.js";
import { type ChatEvent, STEP } from "./transcript.js";
import { checkedMessage, ID, isId, type Message, type StoredTurn } from "./turn.js";
import { answerMessage, Renderer } from "./ui.js";

interface Stored {
  message: Message;
  events: ChatEvent[];
  runId: string;
}

const ACCEPT_MS = 60_000;
const POLL_MS = 5000;
const MAX_REASON = 200;
const MAX_APPROVALS = 1000;
const REASON = "the user of the chat";

function signalOf(task: string, name: string, turn: string, payload: unknown): object {
  const digest = createHash("sha256").update(`${task}/${turn}`).digest("hex").slice(0, 32);
  return { name, payload, signal_id: `${name}-${digest}`, reason: REASON };
}

function unlessConflict(error: unknown): undefined {
  if (!(error instanceof ApiError && error.status === 409)) throw error;
}

/**
 * Serves the chats of one chatTask to Vercel's useChat. Each method returns the response of a route, also for a request
 * that it refuses. An ApiError is logged and becomes a 503. The caller must check that the user owns `chatId`.
 */
export class Chats {
  private readonly api: Api;
  private readonly handler: string;
  private readonly userApproves: Set<string>;

  /** `userApproves` names the ledger tools, as AGENT-TOOL, whose calls the user may approve. Others wait for an operator. */
  constructor(
    private readonly client: Client,
    task: { name: string } | string,
    options: { userApproves?: string[] } = {},
  ) {
    this.api = client["needApi"]();
    this.handler = typeof task === "string" ? task : task.name;
    this.userApproves = new Set(options.userApproves);
  }

  /** Returns "TASK:CHAT_ID", for commands such as cancel and erase. */
  taskId(chatId: string): string {
    if (!isId(chatId)) throw new Refusal(400, `the ID of a chat must match ${ID.source}`);
    return `${this.handler}:${chatId}`;
  }

  /**
   * Applies the last message of useChat's request `body`, and streams the answer. A user's message stops any earlier
   * turn and starts one with `context`. An assistant's carries approvals.
   */
  send(chatId: string, body: unknown, options: { context?: unknown } = {}): Promise<Response> {
    return orRefusal(async () => {
      const task = this.taskId(chatId);
      const { messages, trigger, messageId } = Object(body);
      if (!Array.isArray(messages) || !messages.length) throw new Refusal(400, "the request has no messages");
      const { role, parts, metadata } = Object(messages.at(-1));
      if (trigger === "regenerate-message" || (messageId && role === "user"))
        throw new Refusal(400, "a turn cannot be edited or regenerated; send a new message");
      if (role !== "assistant") return this.stream(task, await this.start(task, messages.at(-1), options.context));
      const turn = (await this.turns(task)).find(({ message }) => message.id === metadata?.turn);
      if (!turn || !Number.isInteger(metadata.events) || !Array.isArray(parts))
        throw new Refusal(400, "the message belongs to no turn of this chat");
      await this.decide(task, parts);
      return this.stream(task, turn, metadata.events);
    });
  }

  /** Responds with the chat as UI messages, without the answer that is still being written. A new chat has none. */
  messages(chatId: string): Promise<Response> {
    return orRefusal(async () => {
      const turns = await this.turns(this.taskId(chatId));
      const messages = turns.flatMap(({ message, events }) => [message, answerMessage(message.id, events)]).filter(Boolean);
      return new Response(stringify(messages), { headers: { "Content-Type": "application/json", "Cache-Control": "no-store" } });
    });
  }

  /** Streams the last answer from its start, because it may have ended since messages(). */
  resume(chatId: string): Promise<Response> {
    return orRefusal(async () => {
      const task = this.taskId(chatId);
      const turn = (await this.turns(task)).at(-1);
      return turn ? this.stream(task, turn) : new Response(null, { status: 204 });
    });
  }

  /** Stops the turn that answers this message of the user. It responds once no call of that turn can be approved any more. */
  stop(chatId: string, messageId: string): Promise<Response> {
    return orRefusal(async () => {
      if (!isId(messageId)) throw new Refusal(400, "name the ID of the user's message");
      const task = this.taskId(chatId);
      await this.stopTurn(task, messageId);
      for (const deadline = performance.now() + ACCEPT_MS; await this.awaitsApproval(task, messageId); await delay(200))
        if (performance.now() > deadline) throw new Refusal(504, "the turn has yet to stop; reload the chat later");
      return new Response(null, { status: 204 });
    });
  }

  private async awaitsApproval(task: string, turn: string): Promise<boolean> {
    const { state } = await this.state(task);
    if (state?.turn !== turn || state.status !== "running") return false;
    return (await this.api.approvals({ taskId: task, limit: MAX_APPROVALS })).some(({ taskId }) => taskId === task);
  }

  private async stopTurn(task: string, turn: string): Promise<void> {
    await this.api.request(["tasks", task, "signal"], { body: signalOf(task, "stop", turn, turn) }).catch(unlessConflict);
  }

  private state(task: string): Promise<{ run_id?: string; status?: string; state?: { turn: string; status: string } }> {
    return this.api.request(["tasks", task, "state"]).catch((error) => (error.code === "missing" ? {} : Promise.reject(error)));
  }

  private async start(task: string, given: unknown, userContext: unknown): Promise<Stored> {
    const context = plain("the context", userContext ?? null);
    let message: Message, body: object;
    try {
      message = checkedMessage(given);
      body = { ...signalOf(task, "message", message.id, { message, context }), handler: this.handler, input: {}, timeout_ms: POLL_MS };
      encode("the message", body);
    } catch (error) {
      throw error instanceof RangeError ? new Refusal(413, "the message is too large") : new Refusal(400, (error as Error).message);
    }
    const stopped = new Set([message.id]);
    for (const deadline = performance.now() + ACCEPT_MS; performance.now() < deadline; ) {
      const { status, state } = await this.state(task);
      if (status === "failed" || status === "cancelled") throw new Refusal(409, `the chat is closed, because its task is ${status}`);
      const busy = state?.status === "running" && !stopped.has(state.turn) ? state.turn : undefined;
      // The message is sent first, so that a repeated old one stops nothing.
      const request = { body: busy ? { ...body, timeout_ms: 0 } : body, waits: true };
      const answer = await this.api.request(["tasks", task, "request"], request).catch(unlessConflict);
      if (!answer) throw new Refusal(409, "the chat is closed, or the ID of the message was used for another");
      if (answer.reply?.error) throw new Refusal(answer.reply.code === "too_large" ? 413 : 400, answer.reply.error);
      if (answer.reply) return { message, events: [], runId: answer.run_id };
      if (busy) stopped.add(busy);
      await (busy ? this.stopTurn(task, busy) : delay(500)); // a full server does not wait
    }
    throw new Refusal(504, "the message is stored and will be answered; reload the chat later");
  }

  private async events(runId: string): Promise<ChatEvent[]> {
    const steps: { name: string; result: ChatEvent[] | null }[] = (await this.api.request(["runs", runId, "steps"])).items;
    const events = steps.flatMap(({ name, result }) => (name.startsWith(STEP) && result) || []);
    return [...new Map(events.map((event) => [event.index, event])).values()].sort((a, b) => a.index - b.index);
  }

  private async turns(task: string): Promise<Stored[]> {
    const runId = (await this.state(task)).run_id;
    if (!runId) return [];
    let [run] = (await this.api.request(["runs", runId])).runs;
    if (typeof run.input === "string") throw new ApiError(`the history of ${task} cannot be read: ${run.input}`);
    const turns = ((run.input?.turns ?? []) as StoredTurn[]).map(({ message, events }) => ({ message, events, runId }));
    const events = await this.events(runId);
    // A retry reuses steps.
    while (events[0]?.index !== 0 && run.run_id !== run.first_run_id) {
      [run] = (await this.api.request(["runs", run.prev_run_id])).runs;
      events.unshift(...(await this.events(run.run_id)).filter(({ index }) => index < (events[0]?.index ?? Infinity)));
    }
    return events[0]?.type === "turn-start" ? [...turns, { message: events[0].message, events, runId }] : turns;
  }

  private async approvals(task: string): Promise<Approval[]> {
    const pending = this.userApproves.size ? await this.api.approvals({ taskId: task, limit: MAX_APPROVALS }) : [];
    return pending.filter(({ taskId, toolName }) => taskId === task && this.userApproves.has(toolName));
  }

  private async decide(task: string, parts: unknown[]): Promise<void> {
    const decisions = parts.map((part) => Object(Object(part).approval));
    for (const { operationId, requestDigest } of await this.approvals(task)) {
      const decision = decisions.find(({ id, approved }) => id === operationId && typeof approved === "boolean");
      if (!decision) continue;
      const given = typeof decision.reason === "string" ? decision.reason.slice(0, MAX_REASON).replace(/\p{C}/gu, "") : "";
      const reason = `${decision.approved ? "approved" : "declined"} by ${REASON}${given && `: ${given}`}`;
      // After a conflict, the stream reports the decision that came first.
      await this.client[decision.approved ? "approve" : "deny"](operationId, requestDigest, { reason }).catch(unlessConflict);
    }
  }

  private stream(task: string, turn: Stored, shown = 0): Response {
    return eventStream((signal) => this.follow(task, turn, new Renderer(turn.message.id, shown), signal));
  }

  private async *follow(task: string, turn: Stored, view: Renderer, signal: AbortSignal): AsyncGenerator<object, void> {
    yield view.start();
    yield* view.apply(turn.events);
    if (view.ended) return;
    for await (const event of follow(this.api, turn.runId, { signal }, "runs")) {
      const data = Object("data" in event ? event.data : null);
      if (event.type === "chunk" && event.step.startsWith(STEP)) {
        if (data.type === "turn-end") continue; // it is not committed yet; the state or the end of the run follows
        if (data.index > view.count) yield* view.apply(await this.events(turn.runId));
        if (data.index === view.count) yield* view.apply([data]);
      } else if (event.type === "chunk") {
        yield* view.preview(event.step, event.index, data);
      } else if (event.type === "reset") {
        yield* view.reset(event.step);
      } else if (event.type === "state" && data.turn === view.turn) {
        // A state arrives even without Redis.
        if (data.events > view.count) yield* view.apply(await this.events(turn.runId));
        if (!view.ended) yield* data.status === "running" ? this.ask(task, view) : view.finish(data.status);
      } else if (event.type === "end") {
        yield* view.apply(await this.events(turn.runId));
        if (!view.ended) yield* view.finish("failed");
      }
      if (view.ended) return;
    }
  }

  /** useChat sends approvals only after a response has ended, so this ends it once only the user can move the turn on. */
  private async *ask(task: string, view: Renderer): AsyncGenerator<object, void> {
    if (!view.openCalls.size) return;
    const pending = await this.approvals(task);
    if (pending.length !== view.openCalls.size || !pending.every(({ stepId }) => view.openCalls.has(stepId))) return;
    for (const { operationId, stepId, request } of pending)
      yield { type: "tool-approval-request", approvalId: operationId, toolCallId: stepId, approvalDescriptor: Object(request).arguments };
    yield* view.finish("running");
  }
}
