// Keeps the random and time-based defaults of an input schema the same on every replay.
import { isDeepStrictEqual, types } from "node:util";
import { warn } from "../errors.js";
import type { Journal } from "../run/journal.js";
import { parseChecked } from "./json.js";
import { digestOf, isContainer } from "../tools/requests.js";
import { revive } from "./type-changes.js";
import { encode } from "./values.js";

/** A transform may add cyclic data. */
const MAX_DEPTH = 100;
const DAY_MS = 86_400_000;
const MAX_DATE_LENGTH = 100;
const warned = new Set<unknown>();

/** Values by the JSON text of their path. */
type Leaves = Map<string, unknown>;

const isLeaf = (value: unknown) =>
  typeof value === "string" || typeof value === "bigint" || Number.isFinite(types.isDate(value) ? value.getTime() : value);
const isPlain = (value: object) => Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype;
const isInstance = (value: unknown): value is object => isContainer(value) && !isPlain(value) && !types.isDate(value) && !(value instanceof Error);

/** Returns the values that `parsed` has where `given` has none. */
function added(given: unknown, parsed: unknown): Leaves {
  const found: Leaves = new Map();
  const [path, open] = [[] as string[], new Set<unknown>()];
  const visit = (before: unknown, after: unknown): void => {
    if (before == null && (isLeaf(after) || isInstance(after))) return void found.set(JSON.stringify(path), after);
    if (before === after || !isContainer(after) || after instanceof Error || ArrayBuffer.isView(after)) return;
    if (open.has(after) || open.size > MAX_DEPTH || !(before == null ? isPlain(after) : isContainer(before))) return;
    open.add(after);
    for (const [key, member] of Object.entries(after)) {
      path.push(key);
      visit(isContainer(before) ? before[key] : undefined, member);
      path.pop();
    }
    open.delete(after);
  };
  visit(given, parsed);
  return found;
}

/** Whether a date in any locale's order has the year and day of today, in some time zone. */
function isToday(text: string): boolean {
  const numbers = text.length > MAX_DATE_LENGTH ? undefined : text.match(/\d+/g)?.map(Number);
  return [-DAY_MS, 0, DAY_MS].some((offset) => {
    const day = new Date(Date.now() + offset);
    return numbers?.includes(day.getUTCFullYear()) && numbers.includes(day.getUTCDate());
  });
}

/** Parsing twice does not reveal a clock that counts seconds or days. */
function isNow(value: unknown): boolean {
  const near = (ms: number, within: number) => Math.abs(ms - Date.now()) < within;
  if (typeof value !== "string") return near(Number(value), 100) || near(Number(value) * 1000, 2000);
  if (!/^\d{4}-\d\d-\d\d/.test(value)) return isToday(value);
  return near(Date.parse(value), value.length === 10 ? 2 * DAY_MS : 100);
}

/** Returns the result, and whether it used the clock. A default such as "30 days from today" shows in no other way. */
function watchingClock<T>(compute: () => T): [T, boolean] {
  const original = Date;
  let read = false;
  const watched = new Proxy(original, {
    get: (target, key) => ((read ||= key === "now"), Reflect.get(target, key)),
    construct: (target, values, derived) => ((read ||= !values.length), Reflect.construct(target, values, derived)),
  });
  Reflect.set(globalThis, "Date", watched);
  try {
    return [compute(), read];
  } finally {
    Reflect.set(globalThis, "Date", original);
  }
}

/** An instance cannot be rebuilt from the journal. Tasks of 0.3.0 may have one, so it is not refused. */
function warnOfInstance(path: string, value: object): void {
  warned.add(value.constructor);
  warn(
    `holdfast: the input's schema generates another ${value.constructor?.name ?? "object"} at ${path} for each replay and retry;` +
      " generate a string, number or Date instead, and convert it in the task",
  );
}

function generated(all: [string, unknown][], again: () => Leaves): [string, unknown][] {
  if (!all.length) return [];
  const candidates = all.filter(([, value]) => isLeaf(value));
  const [second, readClock] = watchingClock(again);
  const isTime = (value: unknown) => isNow(value) || (readClock && /\d{4}|\d\D+\d/.test(String(value)));
  for (const [path, value] of all)
    if (isInstance(value) && !warned.has(value.constructor) && !isDeepStrictEqual(value, second.get(path))) warnOfInstance(path, value);
  return candidates.filter(([path, value]) => isTime(value) || Object(second.get(path)).valueOf() !== Object(value).valueOf());
}

/** Returns `value` with `leaf` at the path. It copies only what the schema has frozen. */
function withLeaf(value: unknown, [key, ...rest]: string[], leaf: unknown): unknown {
  if (key === undefined || !isContainer(value)) return leaf;
  const member = withLeaf(value[key], rest, leaf);
  if (Reflect.set(value, key, member)) return value;
  return Object.assign(Array.isArray(value) ? [] : Object.create(Object.getPrototypeOf(value)), value, { [key]: member });
}

/** Returns parse(given), with the generated values of the first execution. It may call `parse` twice. */
export function parseStable<In, Out>(journal: Journal, given: In, parse: (given: In) => Out): Out {
  let parsed = parse(given);
  const leaves = added(given, parsed);
  if (!leaves.size) return parsed;
  const digest = digestOf({ given }); // a retried child may have another input
  const kept: Leaves = new Map(revive(parseChecked(journal.defaults.get(digest) ?? "[]")) as [string, unknown][]);
  const fresh = generated(
    [...leaves].filter(([path]) => !kept.has(path)),
    () => added(given, parse(given)),
  );
  if (fresh.length) {
    const what = "the defaults of the input";
    journal.add({ type: "defaults", digest, defaults: encode(what, [...kept, ...fresh], true, undefined, { what, preserve: true }) });
  }
  for (const [path, value] of kept)
    if (isLeaf(leaves.get(path)) && typeof leaves.get(path) === typeof value) parsed = withLeaf(parsed, JSON.parse(path), value) as Out;
  return parsed;
}
