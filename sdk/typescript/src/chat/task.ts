// The task of a chat. Each run answers one message, and passes the history to the next run.
import type { App, Task, TaskOptions } from "../app.js";
import type { Context } from "../context.js";
import { describe, Fail, StepFailed, unwrap, warn } from "../errors.js";
import { sizeOf } from "../run/journal.js";
import type { Request } from "../run/live.js";
import type { Run } from "../run/replay.js";
import { scope } from "../run/scope.js";
import { report } from "../worker/sentry.js";
import { MAX_PAYLOAD_BYTES } from "../values/values.js";
import { type Status, Transcript, transcripts } from "./transcript.js";
import { trimmed } from "./trim.js";
import { checkedMessage, dump, hasSent, IRREVERSIBLE, isId, load, type Message, type StoredTurn, Turn } from "./turn.js";

type Answer<TurnContext> = (ctx: Context, turn: Turn<TurnContext>) => unknown;

/** Leaves room for an answer. */
const MAX_MESSAGE_BYTES = MAX_PAYLOAD_BYTES - 50_000;
const MAX_EARLY_STOPS = 20;
const TOO_LARGE = `the message exceeds ${MAX_MESSAGE_BYTES} bytes; send a smaller one`;

function refuse(ctx: Context, request: Request<unknown>, code: string, error: string): undefined {
  warn(`chat ${ctx.taskId} refused a message: ${error}`);
  request.reply({ error, code });
}

function accept(ctx: Context, request: Request<unknown>, turns: StoredTurn[]): Turn | undefined {
  const { payload } = request;
  const sent = typeof payload === "string" ? { message: { id: ctx.uuid(), role: "user", parts: [{ type: "text", text: payload }] } } : Object(payload);
  let message: Message;
  try {
    message = checkedMessage(sent.message);
  } catch (error) {
    return refuse(ctx, request, "invalid", (error as Error).message);
  }
  const retry = sent.retry ?? undefined;
  const found = turns.findIndex((turn) => turn.message.id === message.id);
  const kept = found < 0 ? turns : turns.slice(0, found);
  if (retry !== undefined && !isId(retry)) return refuse(ctx, request, "invalid", "retry must have the form of a message's ID");
  if (found >= 0 && !retry) return refuse(ctx, request, "invalid", `the message ${message.id} has been answered already`);
  if (turns.slice(kept.length).some(hasSent)) return refuse(ctx, request, "irreversible", IRREVERSIBLE);
  if (sizeOf(message) > MAX_MESSAGE_BYTES) return refuse(ctx, request, "too_large", TOO_LARGE);
  request.reply({ turn: message.id, run_id: ctx.runId, ...(retry && { retry }) });
  return Object.assign(new Turn(message, sent.context ?? null), { retry, history: load(trimmed(ctx.taskId, kept, message)) });
}

async function takeTurn(run: Run, ctx: Context, answer: Answer<unknown>, turn: Turn, stops: string[]): Promise<void> {
  const { id } = turn.message;
  const key = turn.retry ?? id;
  const names = { turn: id, ...(turn.retry && { retry: turn.retry }) };
  const record = new Transcript(run, ctx, names);
  transcripts.set(run, record);
  turn.events = record.events;
  ctx.setState = () => {
    throw new Fail("the readers of a chat need its state; use turn.show() in place of setState()", { reason: "invalid_use" });
  };

  const answering = async (): Promise<Status> => {
    try {
      await Promise.race([new Promise((_, reject) => (record.fail = reject)), answer(ctx, turn)]);
      return "done";
    } catch (error) {
      if (run.closed) throw error;
      warn(`turn ${id} of chat ${ctx.taskId} failed:`, error);
      if (run.context.can_fail_link) run.linkFailure = describe(error);
      if (!(unwrap(error) instanceof StepFailed) && !run.journal.replaying) report(error, run.context); // a step reports its own error
      return "failed";
    }
  };
  const stopping = async (): Promise<Status> => {
    for (;;) {
      const named = await ctx.signal("stop");
      if (named === key) return "stopped";
      if (isId(named)) stops.push(named); // its message may still be in the mailbox
    }
  };

  record.add({ type: "turn-start", ...names, message: turn.message });
  await record.publish("start");
  turn.status = stops.includes(key) ? "stopped" : (await ctx.race({ stopping, answering })).value;
  if (turn.status === "stopped") record.keepDrafts();
  if (turn.status !== "done") turn.note = await record.settle();
  record.add({ type: "turn-end", turn: id, status: turn.status });
  await record.publish("end", [], turn.status);
  turn.sent = record.hasSent();
}

/**
 * Registers a chat. `answer` is called for each message, as a task function. An error fails only that turn's run. The
 * options are those of app.task(), but `onDiverged` defaults to "wait", and `maxAttempts` to 3 because a user is waiting.
 */
export function chatTask<TurnContext = unknown>(
  app: App<boolean>,
  name: string,
  answer: Answer<TurnContext>,
  options: TaskOptions<never> = {},
): Task<unknown, never> {
  if (typeof answer !== "function") throw new TypeError('write chatTask(app, "NAME", (ctx, turn) => ..., options)');
  let warned = false;
  return app.task<unknown, never>(name, { onDiverged: "wait", maxAttempts: 3, ...options }, async (ctx, input) => {
    const run = scope.getStore()!.run!;
    const chat = { $chat: 1, turns: [] as StoredTurn[], stops: [] as string[], ...(input as object) };
    const turn = accept(ctx, await ctx.request("message"), chat.turns);
    if (turn) {
      const earlier = turn.history.length;
      await takeTurn(run, ctx, answer as Answer<unknown>, turn, chat.stops);
      if (turn.history.length < earlier && !warned) {
        warned = true;
        warn(`chat ${name} deletes from turn.history, which the page shows; turn.window limits only the model`);
      }
      chat.turns = trimmed(ctx.taskId, [...turn.history, turn].map(dump));
    }
    return ctx.continueAsNew({ ...chat, stops: chat.stops.slice(-MAX_EARLY_STOPS) });
  });
}
