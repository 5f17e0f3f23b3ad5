// Makes room in a full history. Each removal leaves a notice that the page and the model both see.
import { warn } from "../errors.js";
import { sizeOf } from "../run/journal.js";
import { stringify } from "../values/json.js";
import { MAX_PAYLOAD_BYTES } from "../values/values.js";
import { clipped, shown, storable } from "./transcript.js";
import type { Message, StoredTurn } from "./turn.js";

const SLACK_BYTES = 5000;
const LARGE_BYTES = MAX_PAYLOAD_BYTES / 16;
const GAP = { type: "text", text: "[Earlier messages were removed, because the chat was full.]" } as const;
const SHORTENED = "[This answer was shortened, because the chat was full. These were its events.]";

const withParts = (turn: StoredTurn, parts: Message["parts"]): StoredTurn => ({ ...turn, message: { ...turn.message, parts } });

function withoutFiles(turn: StoredTurn): StoredTurn {
  const notice = (name: string) => `[The attachment ${storable(name.slice(0, 200))} was removed, because the chat was full.]`;
  return withParts(turn, turn.message.parts.map((part) => (part.type === "file" ? { type: "text", text: notice(part.filename ?? part.mediaType) } : part)));
}

function short<Fields extends object>(fields: Fields): Fields {
  const { text, reasoning, data } = Object(fields);
  return { ...fields, ...(text && { text: clipped(text) }), ...(reasoning && { reasoning: clipped(reasoning) }), ...(data && { data: shown(data) }) };
}

/** The events take the place of the framework's record, so that the model still knows of each tool call. */
function shortened(turn: StoredTurn): StoredTurn {
  if (sizeOf(withoutFiles(turn)) <= LARGE_BYTES) return turn;
  const events = turn.events.map(short);
  return { ...withParts(turn, turn.message.parts.map(short)), events, $agent: stringify({ items: [], note: `${SHORTENED}\n${stringify(events)}` }) };
}

/**
 * Returns stored turns that fit into a run's input. For a new `message`, it removes only attachments, and leaves room to
 * pass the conversation to a tool.
 */
export function trimmed(chat: string, stored: StoredTurn[], message?: Message): StoredTurn[] {
  const turns = [...stored];
  const before = sizeOf(turns) + (message ? sizeOf(message) + LARGE_BYTES : SLACK_BYTES) - MAX_PAYLOAD_BYTES;
  let excess = before;
  for (const shrink of message ? [withoutFiles] : [shortened, withoutFiles])
    for (const [index, turn] of turns.entries()) {
      if (excess <= 0) break;
      const smaller = shrink(turn);
      const saved = sizeOf(turn) - sizeOf(smaller);
      if (saved > 0) [turns[index], excess] = [smaller, excess - saved];
    }
  if (excess > 0 && !message) {
    while (excess > 0) excess -= sizeOf(turns.shift());
    if (turns[0]) turns[0] = withParts(turns[0], [GAP, ...turns[0].message.parts]);
  }
  if (excess < before) warn(`chat ${chat} is full, so ${before - excess} bytes were removed from its history`);
  return turns;
}
