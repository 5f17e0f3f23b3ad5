// Reads the turns of a chat from the API: the finished ones, the current one, and those in the mailbox.
import { type Api, ApiError } from "../api.js";
import { type ChatEvent, STEP } from "./transcript.js";
import { checkedMessage, hasSent, isId, type Message, type StoredTurn } from "./turn.js";

export interface Stored {
  message: Message;
  retry?: string;
  /** Empty while the message waits. */
  runId: string;
  events: ChatEvent[];
  sent?: boolean;
}

export interface Live {
  run_id?: string;
  status?: string;
  state?: { turn: string; status: string };
}

interface Signal {
  name: string;
  state: string;
  payload?: unknown;
}

interface StoredRun extends Record<"run_id" | "first_run_id" | "prev_run_id", string> {
  input: string | { turns?: StoredTurn[] } | null;
  operations: { may_have_been_sent: boolean }[];
}

/** Tells a turn from others that answer the same message. The signal `stop` takes it. */
export const keyOf = ({ retry, message }: Stored): string => retry ?? message.id;

export const hasEnded = ({ events }: Stored): boolean => events.at(-1)?.type === "turn-end";

/** Returns how many of the turns remain if this message is edited or regenerated. */
export function position(turns: Stored[], messageId: string): number {
  const found = turns.findIndex(({ message }) => message.id === messageId);
  return found < 0 ? turns.length : found;
}

export function readState(api: Api, task: string): Promise<Live> {
  return api.request(["tasks", task, "state"]).catch((error) => (error.code === "missing" ? {} : Promise.reject(error)));
}

export async function readEvents(api: Api, runId: string): Promise<ChatEvent[]> {
  const steps: { name: string; result: ChatEvent[] | null }[] = (await api.request(["runs", runId, "steps"])).items;
  const events = steps.flatMap(({ name, result }) => (name.startsWith(STEP) && result) || []);
  return [...new Map(events.map((event) => [event.index, event])).values()].sort((a, b) => a.index - b.index);
}

async function waitingSignals(api: Api, task: string): Promise<Signal[]> {
  const signals: Signal[] = [];
  let cursor: string | undefined;
  do {
    // A longer page leaves out the payloads after a large one.
    const page = await api.request(["signals"], { query: { task, name: "message", state: "waiting", limit: "1", cursor } });
    signals.push(...page.items);
    cursor = page.next_cursor;
  } while (cursor);
  return signals;
}

async function begun(api: Api, task: string, run: StoredRun): Promise<Stored[]> {
  const [runId, sent] = [run.run_id, run.operations.some((call) => call.may_have_been_sent)];
  if (typeof run.input === "string") throw new ApiError(`the history of ${task} cannot be read: ${run.input}`);
  const turns = (run.input?.turns ?? []).map((turn) => ({ ...turn, runId, sent: hasSent(turn) }));
  const events = await readEvents(api, runId);
  // A retry reuses steps.
  while (events[0]?.index !== 0 && run.run_id !== run.first_run_id) {
    [run] = (await api.request(["runs", run.prev_run_id])).runs;
    events.unshift(...(await readEvents(api, run.run_id)).filter(({ index }) => index < (events[0]?.index ?? Infinity)));
  }
  const [start] = events;
  return start?.type === "turn-start" ? [...turns, { message: start.message, retry: start.retry, events, runId, sent }] : turns;
}

function waitingTurn({ name, payload }: Signal): Stored | [] {
  const { message, retry } = Object(name === "message" && payload);
  try {
    return { message: checkedMessage(message), retry: isId(retry) ? retry : undefined, runId: "", events: [] };
  } catch {
    return [];
  }
}

/** Returns the turns in order, with those that an unfinished edit replaces. */
export async function readTurns(api: Api, task: string): Promise<Stored[]> {
  const runId = (await readState(api, task)).run_id;
  if (!runId) return [];
  // A message moves from the mailbox to a run and then into its events. Reading in that order cannot miss it.
  const waiting = await waitingSignals(api, task);
  let found = await api.request(["runs", runId]);
  while (found.runs[0].continued_as) found = await api.request(["runs", found.runs[0].continued_as]);
  const turns = await begun(api, task, found.runs[0]);
  const consumed = (found.signals as Signal[]).filter(({ state }) => state === "consumed");
  for (const turn of [...consumed, ...waiting].flatMap(waitingTurn)) if (!turns.some((one) => keyOf(one) === keyOf(turn))) turns.push(turn);
  return turns;
}
