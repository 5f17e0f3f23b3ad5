// The options that the test runner does not model, and the request of a compensation.
import { HoldfastError } from "../errors.js";

/** With these, one run of a task can delay or replace another. */
const QUEUEING = ["debounce_ms", "stop_on_failure", "ordered", "key_concurrency"];
const DEFAULT_COMPENSATION = Object.fromEntries(
  ["operation_id", "key", "remote_id", "result"].map((field) => [field, { $ref: `/${field}` }]),
);

export type Kind = "task" | "tool";

/** On a pod, the result would depend on an option that the runner does not model. */
export class NotModelled extends HoldfastError {}

/** Returns the option by which an earlier run of a task could affect a new one. `earlier` has their statuses. */
export function queueingOption(options: Record<string, unknown>, earlier: () => string[]): string | undefined {
  const option = options.entity ? undefined : QUEUEING.find((name) => options[name]);
  return option && earlier().some((status) => status !== "succeeded" || option === "debounce_ms") ? option : undefined;
}

/** Returns the text of the key that a JSON pointer, "key" or "key:POINTER" selects, if there is one. */
export function selectKey(keyBy: string, input: unknown, record?: { key?: unknown }): string | undefined {
  try {
    const key = fill({ $ref: keyBy.startsWith("/") ? `/input${keyBy}` : `/key${keyBy.slice(4)}` }, { input, key: record?.key });
    return typeof key === "object" ? undefined : String(key);
  } catch {
    return undefined;
  }
}

/** Fills in compensate_request. Throws RangeError if it refers to a value that the original call lacks. */
export function compensationRequest(template: unknown, original: object): unknown {
  return fill(typeof template === "string" && template ? JSON.parse(template) : (template ?? DEFAULT_COMPENSATION), original);
}

/** Returns the service's ID in a result, at the tool's option remoteId. */
export function remoteIdIn(result: unknown, pointer: unknown = "/id"): string | undefined {
  try {
    const found = fill({ $ref: `/result${String(pointer)}` }, { result });
    return ["string", "number", "bigint"].includes(typeof found) ? String(found) : undefined;
  } catch {
    return undefined;
  }
}

/** Replaces each {"$ref": POINTER}. Throws RangeError if the original has no such value. */
export function fill(template: unknown, original: object): unknown {
  if (Array.isArray(template)) return template.map((item) => fill(item, original));
  if (typeof template !== "object" || template === null) return template;
  const fields = Object.entries(template);
  const pointer = "$ref" in template ? String(template.$ref) : "";
  if (!pointer.startsWith("/")) return Object.fromEntries(fields.map(([key, value]) => [key, fill(value, original)]));
  if (fields.length > 1) throw new RangeError("a reference must be an object whose only field is $ref");
  let value: unknown = original;
  for (const token of pointer.split("/").slice(1)) {
    const key = token.replaceAll("~1", "/").replaceAll("~0", "~");
    if (typeof value !== "object" || value === null || !Object.hasOwn(value, key))
      throw new RangeError(`the request refers to no value: ${pointer}`);
    value = (value as Record<string, unknown>)[key];
  }
  return value ?? null;
}
