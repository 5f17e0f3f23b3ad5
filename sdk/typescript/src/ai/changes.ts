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
