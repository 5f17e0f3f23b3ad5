// The arguments of a ledger call: their validated form, which is approved, and how a worker gets that form again.
import { isDeepStrictEqual } from "node:util";
import { asSchema } from "ai";
import { Rejected } from "../errors.js";
import { isObject } from "../values/values.js";
import { fromJson, toJson } from "./response.js";
import { misuse } from "./task.js";

/** The changed and the removed fields of an object, or another value as a whole. */
export interface Difference {
  set?: object;
  omit?: string[];
  is?: unknown;
}

const isPlain = (value: unknown): value is Record<string, unknown> =>
  isObject(value) && [Object.prototype, null].includes(Object.getPrototypeOf(value));

/** Returns what patched() needs. Large arguments are usually the same on both sides. */
export function difference(before: unknown, after: unknown): Difference {
  if (!isObject(before) || !isObject(after)) return { is: after };
  const same = (key: string) => Object.hasOwn(before, key) && JSON.stringify(before[key]) === JSON.stringify(after[key]);
  const set = Object.fromEntries(Object.entries(after).filter(([key]) => !same(key)));
  return { set, omit: Object.keys(before).filter((key) => !Object.hasOwn(after, key)) };
}

export function patched(before: unknown, { set, omit, is }: Difference): unknown {
  if (!omit) return is;
  return { ...Object.fromEntries(Object.entries(before ?? {}).filter(([key]) => !omit.includes(key))), ...set };
}

export function parsed(text: string | undefined): unknown {
  try {
    return JSON.parse(text || "{}");
  } catch {
    return undefined;
  }
}

export async function validated(schema: unknown, input: unknown): Promise<unknown> {
  const result = (await asSchema(schema).validate?.(input)) ?? { success: true, value: input };
  if (!result.success) throw new Rejected(`invalid input: ${result.error.message}`);
  return result.value;
}

function withoutUndefined(item: unknown): unknown {
  if (Array.isArray(item)) return item.map(withoutUndefined);
  if (!isPlain(item)) return item;
  return Object.fromEntries(Object.entries(item).flatMap(([k, v]) => (v === undefined ? [] : [[k, withoutUndefined(v)]])));
}

/** Returns the value as the JSON that fromJson() restores, or throws Fail. */
export function storable(what: string, value: unknown): unknown {
  try {
    const json = JSON.parse(JSON.stringify(toJson({ value }))).value;
    if (isDeepStrictEqual(fromJson(json), withoutUndefined(value))) return json;
  } catch {
    // a cycle or a bigint
  }
  throw misuse(`${what} cannot be stored for a call in another process`);
}

/** Returns JSON that shows a value which it cannot restore, such as an instance that a transform made. */
function shown(value: unknown): unknown {
  const replacer = (_key: string, item: unknown) =>
    typeof item === "bigint" ? String(item) : item instanceof Map || item instanceof Set ? [...item] : item;
  return JSON.parse(JSON.stringify(value, replacer) ?? "null");
}

/** `sent` leads to the model's input. It is set if a worker must validate that input again to get the tool's. */
export async function storedInput(name: string, schema: unknown, input: unknown, sent: unknown) {
  try {
    return { json: storable(`the input of tool ${name}`, input) ?? null };
  } catch (error) {
    if (!isDeepStrictEqual(await validated(schema, sent).catch(() => error), input)) throw error;
    const json = shown(input);
    return { json, sent: difference(json, sent) };
  }
}

/** Returns the input for the tool's function. Throws Rejected if this build cannot produce the approved one. */
export async function restoredInput(schema: unknown, approved: unknown, sent?: Difference): Promise<unknown> {
  if (sent) {
    const input = await validated(schema, patched(approved, sent)).catch(() => undefined);
    if (input !== undefined && isDeepStrictEqual(shown(input), approved)) return input;
    throw new Rejected("The call was not executed, because the tool would now get other arguments.");
  }
  // A parameter that a later build has added gets its default.
  const input = fromJson(approved);
  const current = await validated(schema, approved).catch(() => undefined);
  return isPlain(input) && isPlain(current) ? { ...input, ...current, ...input } : input;
}
