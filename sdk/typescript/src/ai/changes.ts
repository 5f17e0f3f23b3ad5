// Notices changes to an agent's context, which a replay would not make.
import { EventEmitter } from "node:events";
import { isDeepStrictEqual } from "node:util";

/** A connection or pool is left out, because using it changes it. Getters are not called. */
function stateOf(value: unknown, depth = 5, seen = new Set<unknown>()): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (!depth || seen.has(value) || value instanceof EventEmitter || ArrayBuffer.isView(value)) return null;
  if (value instanceof Date) return value.getTime();
  seen.add(value);
  const fields = Object.entries(Object.getOwnPropertyDescriptors(value)).map(([key, field]) => [key, field.value]);
  return (value instanceof Map || value instanceof Set ? [...value.entries()] : fields).flat().map((item) => stateOf(item, depth - 1, seen));
}

/** Returns a function that tells whether the value has changed since. */
export function watch(value: unknown): () => boolean {
  const before = stateOf(value);
  return () => !isDeepStrictEqual(stateOf(value), before);
}

/** Like watch(), for the value that `read` returns each time. Never throws, because a tool's effect may have happened. */
export function watchResult(read: () => unknown): () => boolean {
  const state = () => {
    try {
      return stateOf(read());
    } catch {
      return undefined;
    }
  };
  const before = state();
  return () => !isDeepStrictEqual(state(), before);
}

export const lostChange = (tool: string): string =>
  `the change that tool ${tool} made to its context is not recorded; return the value instead, or declare pure: ["${tool}"] if it may be lost`;

/** The result of a ledger call that changed its context in a chat. The call has succeeded, but the turn must fail. */
export interface Flagged {
  $agent: { contextChangedBy: string; result: unknown };
}

export const isFlagged = (stored: unknown): stored is Flagged => typeof (stored as Partial<Flagged> | null)?.$agent?.contextChangedBy === "string";
