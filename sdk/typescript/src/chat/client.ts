// The web server's side of a chat. It keeps no state, so any process can serve any request.
import { createHash, randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { type Api, ApiError, type Approval } from "../api.js";
import type { Client } from "../client.js";
import { stringify } from "../values/json.js";
import { follow, type StreamEvent } from "../streams.js";
import { encode, plain } from "../values/values.js";
import { hasEnded, keyOf, type Live, position, readEvents, readState, readTurns, type Stored } from "./history.js";
import { eventStream, orRefusal, Refusal } from "./responses.js";
import { STEP } from "./transcript.js";
import { checkedMessage, ID, IRREVERSIBLE, isId } from "./turn.js";
import { answerMessage, Renderer } from "./ui.js";

const STOP_MS = 60_000;
const REPLY_MS = 1000;
const IDLE_MS = 3000;
const REFUSALS: Record<string, number> = { too_large: 413, irreversible: 409 };
const NOT_ACCEPTED = "The message was not accepted. Please reload the page.";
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

function unlessOutage(error: unknown): undefined {
  if (!(error instanceof ApiError) || (error.status ?? 500) < 500) throw error;
}

const isClosed = ({ status }: Live) => status === "failed" || status === "cancelled";

/** Also yields undefined every few seconds while there is no event. */
async function* withPauses(events: AsyncGenerator<StreamEvent>): AsyncGenerator<StreamEvent | undefined> {
  try {
    for (let next; ; ) {
      let timer;
      next ??= events.next();
      const pause = new Promise<undefined>((resolve) => (timer = setTimeout(resolve, IDLE_MS)));
      const result: IteratorResult<StreamEvent> | undefined = await Promise.race([next, pause]);
      clearTimeout(timer);
      if (result?.done) return;
      if (result) next = undefined;
      yield result?.value;
    }
  } finally {
    void events.return(undefined).catch(() => {}); // it waits for a pending next()
  }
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
   * turn and starts one with `context`. An assistant's carries approvals. An edit or regenerate() discards that
   * message's turn and all later ones, unless one has sent a ledger call.
   */
  send(chatId: string, body: unknown, options: { context?: unknown } = {}): Promise<Response> {
    return orRefusal(async () => {
      const task = this.taskId(chatId);
      const { messages, trigger, messageId } = Object(body);
      if (!Array.isArray(messages) || !messages.length) throw new Refusal(400, "the request has no messages");
      const { role, parts, metadata } = Object(messages.at(-1));
      const retry = trigger === "regenerate-message" || (messageId && role === "user") ? randomUUID() : undefined;
      if (retry || role !== "assistant") return this.stream(task, await this.start(task, messages.at(-1), options.context, retry));
      const turn = (await this.turns(task)).find(({ message }) => message.id === metadata?.turn);
      if (!turn || !Number.isInteger(metadata.events) || !Array.isArray(parts))
        throw new Refusal(400, "the message belongs to no turn of this chat");
      await this.decide(task, parts);
      return this.stream(task, turn, metadata.events);
    });
  }

  /** Responds with the chat as UI messages, also those that wait. An unfinished last answer is left to resume(). */
  messages(chatId: string): Promise<Response> {
    return orRefusal(async () => {
      const turns = await this.turns(this.taskId(chatId));
      const hasAnswer = (turn: Stored) => hasEnded(turn) || (turn.events.length && turn !== turns.at(-1));
      const messages = turns.flatMap((turn) => (hasAnswer(turn) ? [turn.message, answerMessage(turn.message.id, turn.events)] : turn.message));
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
      for (const turn of await readTurns(this.api, task))
        if (turn.retry && turn.message.id === messageId && !hasEnded(turn)) await this.stopTurn(task, turn.retry);
      for (const deadline = performance.now() + STOP_MS; await this.awaitsApproval(task, messageId); await delay(200))
        if (performance.now() > deadline) throw new Refusal(504, "the turn has yet to stop; reload the chat later");
      return new Response(null, { status: 204 });
    });
  }

  private async awaitsApproval(task: string, turn: string): Promise<boolean> {
    const { state } = await readState(this.api, task);
    if (state?.turn !== turn || state.status !== "running") return false;
    return (await this.api.approvals({ taskId: task, limit: MAX_APPROVALS })).some(({ taskId }) => taskId === task);
  }

  private async stopTurn(task: string, turn: string): Promise<void> {
    await this.api.request(["tasks", task, "signal"], { body: signalOf(task, "stop", turn, turn) }).catch(unlessConflict);
  }

  private async start(task: string, given: unknown, userContext: unknown, retry?: string): Promise<Stored> {
    const context = plain("the context", userContext ?? null);
    let turn: Stored, body: object;
    try {
      turn = { message: checkedMessage(given), retry, runId: "", events: [] };
      const payload = { message: turn.message, context, ...(retry && { retry }) };
      body = { ...signalOf(task, "message", keyOf(turn), payload), handler: this.handler, input: {} };
      encode("the message", body);
    } catch (error) {
      throw error instanceof RangeError ? new Refusal(413, "the message is too large") : new Refusal(400, (error as Error).message);
    }
    const live = await readState(this.api, task);
    if (isClosed(live)) throw new Refusal(409, `the chat is closed, because its task is ${live.status}`);
    // The task decides. This check only keeps a hopeless request from stopping a turn.
    const turns = retry ? await this.turns(task) : [];
    if (turns.slice(position(turns, turn.message.id)).some(({ sent }) => sent)) throw new Refusal(409, IRREVERSIBLE);
    // The message is sent first, so that a repeated old one stops nothing.
    const begun = await this.request(task, turn, { ...body, timeout_ms: live.state?.status === "running" ? 0 : REPLY_MS });
    if (begun) return begun;
    for (const earlier of await readTurns(this.api, task)) {
      if (keyOf(earlier) === keyOf(turn)) break;
      if (!hasEnded(earlier)) await this.stopTurn(task, keyOf(earlier));
    }
    return (await this.request(task, turn, { ...body, timeout_ms: REPLY_MS })) ?? turn;
  }

  private async request(task: string, turn: Stored, body: object): Promise<Stored | undefined> {
    const answer = await this.api.request(["tasks", task, "request"], { body, waits: true }).catch(unlessConflict);
    if (!answer) throw new Refusal(409, "the chat is closed, or the ID of the message was used for another");
    if (answer.reply?.error) throw new Refusal(REFUSALS[answer.reply.code] ?? 400, answer.reply.error);
    return answer.reply ? { ...turn, retry: answer.reply.retry, runId: answer.run_id } : undefined;
  }

  private async turns(task: string): Promise<Stored[]> {
    const turns: Stored[] = [];
    for (const turn of await readTurns(this.api, task)) {
      if (turn.retry) turns.length = position(turns, turn.message.id);
      turns.push(turn);
    }
    return turns;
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

  private async *follow(task: string, given: Stored, view: Renderer, signal: AbortSignal): AsyncGenerator<object, void> {
    yield view.start();
    const turn = given.runId ? given : yield* this.wait(task, keyOf(given), view, signal);
    if (!turn) return yield* view.finish("failed", NOT_ACCEPTED);
    yield* view.wait(null);
    yield* view.apply(turn.events);
    if (view.ended) return;
    for await (const event of withPauses(follow(this.api, turn.runId, { signal }, "runs"))) {
      if (event) yield* this.render(task, turn, view, event);
      if (view.ended) return;
      // A wait begins in a pause, and lasts through the call's further attempts.
      if (view.waiting ? event : !event) yield* this.checkOutcomes(task, turn, view);
    }
  }

  /** Returns the turn once it has begun, or undefined if it will not. */
  private async *wait(task: string, key: string, view: Renderer, signal: AbortSignal): AsyncGenerator<object, Stored | undefined> {
    for (let seen; ; await delay(1000, undefined, { signal })) {
      try {
        const live = await readState(this.api, task);
        if (stringify(live) === seen) continue;
        const turn = (await readTurns(this.api, task)).find((one) => keyOf(one) === key);
        if (turn?.runId) return turn;
        if (!turn || isClosed(live)) return undefined;
        seen = stringify(live);
      } catch (error) {
        unlessOutage(error);
      }
      yield* view.wait("turn");
    }
  }

  /** A task is not told that an outcome is unknown, so its stream cannot report that. */
  private async *checkOutcomes(task: string, turn: Stored, view: Renderer): AsyncGenerator<object, void> {
    const unknown: { items: { run_id: string }[] } | undefined = await this.api.request(["operations"], { query: { task } }).catch(unlessOutage);
    if (unknown) yield* view.wait(unknown.items.some((call) => call.run_id === turn.runId) ? "outcome" : null);
  }

  private async *render(task: string, turn: Stored, view: Renderer, event: StreamEvent): AsyncGenerator<object, void> {
    const data = Object("data" in event ? event.data : null);
    if (event.type === "chunk" && event.step.startsWith(STEP)) {
      if (data.type === "turn-end") return; // it is not committed yet; the state or the end of the run follows
      if (data.index > view.count) yield* view.apply(await readEvents(this.api, turn.runId));
      if (data.index === view.count) yield* view.apply([data]);
    } else if (event.type === "chunk") {
      yield* view.preview(event.step, event.index, data);
    } else if (event.type === "reset") {
      view.reset(event.step);
    } else if (event.type === "state" && data.turn === view.turn && data.retry === turn.retry) {
      // A state arrives even without Redis. The run may have inherited one from a discarded turn.
      if (data.events > view.count) yield* view.apply(await readEvents(this.api, turn.runId));
      if (!view.ended) yield* data.status === "running" ? this.ask(task, view) : view.finish(data.status);
    } else if (event.type === "end") {
      yield* view.apply(await readEvents(this.api, turn.runId));
      if (!view.ended) yield* view.finish("failed");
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
