// Keeps what JSON can hold of a tool's result, such as the object that a provider's library returns.
import { types } from "node:util";
import { stringify } from "../values/json.js";

const MAX_BYTES = 200_000; // below the default of max_response_bytes
const MAX_VISITS = 50_000;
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

/** Returns a storable value in which null stands for each part that has no form. Never throws. */
export function salvage(root: unknown): unknown {
  let visits = 0;
  const copy = (value: unknown, outer: unknown[], depth: number): unknown => {
    if (++visits > MAX_VISITS || outer.length > depth || outer.includes(value)) return null;
    if (typeof value === "number") return Number.isFinite(value) ? value : null;
    if (typeof value === "bigint") return String(value).length > 400 ? null : value;
    if (typeof value === "function") return undefined;
    if (typeof value !== "object" || value === null) return value;
    if (types.isDate(value)) return Number.isNaN(value.getTime()) ? null : value;
    if (types.isUint8Array(value)) return Buffer.from(value);
    const inner = (item: unknown) => copy(item, [...outer, value], depth);
    try {
      if ("toJSON" in value && typeof value.toJSON === "function") return inner(value.toJSON());
      if (Array.isArray(value) || types.isSet(value)) return [...value].map(inner);
      return Object.fromEntries(entries(value).map(([key, item]) => [key, inner(item)]));
    } catch {
      return null;
    }
  };
  for (const depth of [12, 3, 1]) {
    visits = 0;
    const result = copy(root, [], depth) ?? null;
    if (visits <= MAX_VISITS && Buffer.byteLength(stringify(result)) <= MAX_BYTES) return result;
  }
  return null;
}
