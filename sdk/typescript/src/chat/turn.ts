// A user's message with its answer, and the form in which the next run receives them.
import { Fail } from "../errors.js";
import { parse, stringify } from "../values/json.js";
import { scope } from "../run/scope.js";
import { plain } from "../values/values.js";
import { type ChatEvent, MAX_NOTED, type Status, storable, type Transcript, transcripts, wellFormed } from "./transcript.js";

type MessagePart = { type: "text"; text: string } | { type: "file"; mediaType: string; url: string; filename?: string };

export interface Message {
  id: string;
  role: "user";
  parts: MessagePart[];
}

export interface StoredTurn {
  message: Message;
  status: Status;
  events: ChatEvent[];
  /** JSON text, which keeps the order of keys and every character. Masks hide this field as a whole. */
  $agent: string;
  retry?: string;
  sent?: boolean;
}

/** A file that the user has sent. Its name and type are the browser's claims. */
export interface Attachment {
  name?: string;
  mediaType: string;
  data: Uint8Array;
}

export const ID = /^[A-Za-z0-9_.-]{1,100}$/;
export const IRREVERSIBLE = "this cannot be edited or regenerated, because an action may have been taken since; send a new message";
const DATA_URL = /^data:[^,]{0,200};base64,([A-Za-z0-9+/]*={0,2})$/;
const MAX_PARTS = 100;
const suspects = new WeakSet<Turn>();
const leftOut = new WeakSet<Turn>();
const windows = new WeakMap<Turn, Turn[]>();

export const forModel = (turn: Turn): Turn[] => windows.get(turn) ?? turn.history;

/** Returns whether a stored turn may have sent a ledger call. Release 0.4.0 did not record that. */
export const hasSent = ({ sent }: StoredTurn): boolean => sent ?? true;

export const isId = (value: unknown): value is string => typeof value === "string" && ID.test(value);

function checkedPart(part: unknown): MessagePart {
  const { type, text, mediaType, url, filename } = Object(part);
  if (type === "text" && typeof text === "string") return { type, text };
  if (type !== "file" || typeof mediaType !== "string" || typeof url !== "string")
    throw new TypeError("a message may have only text and file parts");
  // A link would let any user make the worker fetch an address, and may expire before the chat ends.
  const data = DATA_URL.exec(url)?.[1];
  if (data === undefined || data.length % 4) throw new TypeError("an attachment must be a data: URL in base64");
  return { type, mediaType: mediaType || "application/octet-stream", url, ...(typeof filename === "string" && { filename }) };
}

/** Returns the known fields of a user's UIMessage. Throws a TypeError. */
export function checkedMessage(message: unknown): Message {
  const { id, role, parts: given } = Object(message);
  if (!isId(id) || role !== "user" || !Array.isArray(given) || given.length > MAX_PARTS)
    throw new TypeError(`a message needs the role "user", up to ${MAX_PARTS} parts and an id that matches ${ID.source}`);
  const parts = given.map(checkedPart).filter((part) => part.type === "file" || part.text.trim());
  if (!parts.length) throw new TypeError("the message is empty");
  return { id, role, parts };
}

/** One message of the user, and the answer to it. */
export class Turn<Context = unknown> {
  /** The earlier turns, oldest first. A turn that is deleted from this list also leaves the page; see `window`. */
  history: Turn[] = [];
  /** The answer as JSON, in the framework's own format, for the model requests of later turns. */
  items: unknown[] = [];
  status: Status = "running";
  /** What the model is told besides `items`: the text of say(), or what an interrupted turn did. */
  note = "";
  events: ChatEvent[] = [];
  /** @internal */
  retry?: string;
  /** @internal */
  sent = true;

  constructor(
    /** The user's UIMessage. */
    readonly message: Message,
    /** What the server passed to Chats.send(). Only the current turn has it. */
    readonly context: Context,
  ) {}

  /** The earlier turns that respond() gives the model, by default all. A change applies only to this turn. */
  get window(): Turn[] {
    if (!windows.has(this)) this.window = this.history;
    return forModel(this);
  }

  set window(turns: Turn[]) {
    if (!Array.isArray(turns)) throw new TypeError("the window is a list of turns, as in turn.window = turn.history.slice(-50)");
    windows.set(this, [...turns]);
  }

  /** The text of the user's message. In `history`, a notice replaces a text that the model may have refused. */
  get text(): string {
    if (leftOut.has(this)) return "[This message could not be answered and is left out.]";
    return this.message.parts.flatMap((part) => (part.type === "text" ? part.text : [])).join("\n");
  }

  /** Empty for a failed turn and the stopped ones just before it: a refused file would fail every later turn. */
  get attachments(): Attachment[] {
    const files = suspects.has(this) ? [] : this.message.parts.filter((part) => part.type === "file");
    return files.map(({ filename, mediaType, url }) => ({ name: filename, mediaType, data: Buffer.from(url.split(",")[1]!, "base64") }));
  }

  /** Adds text to the answer that no durable agent has written. */
  say(text: string): void {
    this.transcript().add({ type: "response", agent: "", step: "", text: storable(text), reasoning: "" });
    this.note += this.note ? `\n${text}` : text;
  }

  /** Adds the part `data-NAME` to the answer. The model does not see it. */
  show(name: string, value: unknown): void {
    this.transcript().add({ type: "data", name, data: plain("the value", value ?? null) });
  }

  private transcript(): Transcript {
    const run = scope.getStore()?.run;
    const current = run && transcripts.get(run);
    for (const call of scope.getStore()?.memos ?? []) call.noteAction();
    if (current?.events === this.events) return current;
    throw new Fail("only the function of the current turn can add to its answer", { reason: "invalid_use" });
  }
}

export function dump({ message, status, events, items, note, sent, retry }: Turn): StoredTurn {
  return { message, status, events: events.slice(1), $agent: stringify({ items, note }), sent, ...(retry && { retry }) };
}

function loadTurn(stored: StoredTurn): Turn {
  const { message, status, events, $agent, retry } = stored;
  const start = { type: "turn-start", index: 0, turn: message.id, message };
  const fields = { status, events: [start, ...events], retry, sent: hasSent(stored) };
  return Object.assign(new Turn(message, null), fields, $agent === "[masked]" ? {} : parse(wellFormed($agent)));
}

function bareNote(events: ChatEvent[]): string {
  const lines = new Map<string, string>();
  for (const event of events) {
    if (event.type === "tool-call") lines.set(event.id, `${event.tool}(${storable(stringify(event.input).slice(0, MAX_NOTED))})`);
    else if ("id" in event) lines.set(event.id, `${lines.get(event.id)}: ${event.type === "tool-error" ? event.reason : "succeeded"}`);
  }
  return ["[This answer was interrupted.]", ...lines.values()].join("\n");
}

/** Leaves out what a model may have refused since the last finished turn, or it would refuse every later request. */
export function load(stored: StoredTurn[]): Turn[] {
  const turns = stored.map(loadTurn);
  let [isSuspect, isRefused] = [false, false];
  for (const turn of turns.toReversed()) {
    if (turn.status === "done") isSuspect = isRefused = false;
    else if (isRefused) turn.note = bareNote(turn.events);
    if (turn.status === "failed") {
      isSuspect = true;
      isRefused ||= !turn.events.some((event) => "agent" in event && event.agent);
    }
    if (isSuspect) suspects.add(turn);
    if (isRefused) leftOut.add(turn);
  }
  return turns;
}
