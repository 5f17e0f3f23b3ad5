// Keeps each file of a conversation in the journal once, however many tool calls receive the conversation.
import { createHash } from "node:crypto";
import type { Run } from "../run/replay.js";

const MIN_CHARACTERS = 50_000;

/** Replaces each file in one line of JSON with a line that names its memo. */
export function extracted({ journal }: Run, text: string): string {
  return text.replace(/[",][\w+/=-]+/g, (file) => {
    if (file.length < MIN_CHARACTERS) return file;
    const key = `$file:${createHash("sha256").update(file).digest("hex")}`;
    if (!journal.memos.has(key)) {
      const value = JSON.stringify({ $agent: file });
      journal.memos.set(key, value);
      journal.add({ type: "memo", name: "$memo", key, value });
    }
    return `\n${key}\n`;
  });
}

/** The inverse of extracted(). */
export function inserted({ journal }: Run, text: string): string {
  return text.replace(/\n(.*)\n/g, (_, key) => JSON.parse(journal.memos.get(key)!).$agent);
}
