// Keeps what JSON can hold of a tool's result, such as the object that a provider's library returns.
import { types } from "node:util";
import { MAX_DEPTH } from "../values/json.js";
import { MAX_PAYLOAD_BYTES } from "../values/values.js";

/** Such objects often refer to their client or request, and through it to a credential. */
const PRIVATE =
  /^_|^(client|config|connection|session|req|request|socket|headers|cookies|auth|authorization|gateway)$|secret|password|credential|token$|(api|private|access)_?key/i;

function entries(value: object): [string, unknown][] {
  if (types.isMap(value)) return [...value].map(([key, item]) => [String(key), item]);
  const fields = value as Record<string, unknown>;
  const inherited = types.isNativeError(value) ? ["name", "message"] : ["id", "status", "statusText", "ok"];
  const names = new Set([...Object.keys(value), ...inherited.filter((name) => name in value)]);
  return [...names].filter((name) => !PRIVATE.test(name)).map((name) => [name, fields[name]]);
}

/** Throws a RangeError if this JSON value is nested too deeply to store. */
export function checkDepth(value: unknown, depth = 0): void {
  if (typeof value !== "object" || value === null) return;
  if (depth >= MAX_DEPTH) throw new RangeError(`the result is nested more than ${MAX_DEPTH} deep`);
  for (const item of Object.values(value)) checkDepth(item, depth + 1);
}

type Content = { json: unknown } | { items: unknown[] } | { fields: [string, unknown][] };

function contentOf(value: object): Content {
  try {
    if ("toJSON" in value && typeof value.toJSON === "function") return { json: value.toJSON() };
    return Array.isArray(value) || types.isSet(value) ? { items: [...value] } : { fields: entries(value) };
  } catch {
    return { json: null };
  }
}

/** Returns a value in which null stands for each part that has no form. Throws a RangeError if it is too large or deep. */
export function salvage(root: unknown): unknown {
  let size = 0; // a lower bound, which ends the walk of a huge graph
  const copy = (value: unknown, outer: unknown[], key = ""): unknown => {
    if (value === undefined || typeof value === "function") return undefined;
    size += key.length + (typeof value === "string" ? value.length : 0) + 2;
    if (size > MAX_PAYLOAD_BYTES) throw new RangeError(`the result exceeds ${MAX_PAYLOAD_BYTES} bytes`);
    if (outer.includes(value)) return null;
    if (typeof value === "number") return Number.isFinite(value) ? value : null;
    if (typeof value === "bigint") return String(value).length > 400 ? null : value;
    if (typeof value !== "object" || value === null) return value;
    if (types.isDate(value)) return Number.isNaN(value.getTime()) ? null : value;
    if (types.isUint8Array(value)) return Buffer.from(value);
    // Each toJSON() adds an entry but no level.
    if (outer.length > 2 * MAX_DEPTH) throw new RangeError(`the result is nested more than ${MAX_DEPTH} deep`);
    const [content, inner] = [contentOf(value), [...outer, value]];
    if ("json" in content) return copy(content.json, inner);
    if ("items" in content) return content.items.map((item) => copy(item, inner));
    return Object.fromEntries(content.fields.map(([name, item]) => [name, copy(item, inner, name)]));
  };
  return copy(root, []) ?? null;
}
