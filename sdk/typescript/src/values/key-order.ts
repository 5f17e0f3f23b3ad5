// Carries the order of object keys through PostgreSQL, which sorts them. _key_order.py has the same format.
//
// An order has a part for each object, depth first and separated by ";". A part lists the positions that the object's
// keys have once they are sorted, and is empty if they are sorted already.
import { isObject } from "./values.js";

type Json = Record<string, unknown>;
const MARK = "$holdfast_order";

const sorted = (value: Json) =>
  Object.keys(value).sort((a, b) => Buffer.byteLength(a) - Buffer.byteLength(b) || Buffer.compare(Buffer.from(a), Buffer.from(b)));

function* objects(value: unknown): Generator<Json, undefined> {
  if (isObject(value)) yield value;
  if (typeof value === "object" && value !== null) for (const item of Object.values(value)) yield* objects(item);
}

/** Returns the order of a JSON value, which is empty if storing it changes nothing. */
export function orderOf(value: unknown): string {
  const parts = Array.from(objects(value), (item) => {
    const positions = new Map(sorted(item).map((key, i) => [key, i]));
    const part = Object.keys(item).map((key) => positions.get(key));
    return part.every((position, i) => position === i) ? "" : part.join();
  });
  while (parts.at(-1) === "") parts.pop();
  return parts.join(";");
}

/** Returns a copy in that order. An object that its part does not fit is sorted. */
export function inOrder<T>(value: T, order: string): T {
  const parts = order.split(";").values();
  const copy = (item: unknown): unknown => {
    if (!isObject(item)) return Array.isArray(item) ? item.map(copy) : item;
    const keys = sorted(item);
    const chosen = (parts.next().value || "none").split(",").flatMap((i) => keys[Number(i)] ?? []);
    const fits = chosen.length === keys.length && new Set(chosen).size === keys.length;
    return Object.fromEntries((fits ? chosen : keys).map((key) => [key, copy(item[key])]));
  };
  return copy(value) as T;
}

/** Returns the object that a walk meets first. It has no objects above it, so the order of keys does not matter. */
const first = (value: unknown): Json => objects(value).next().value ?? {};

/** Returns a copy whose first object holds the order, so that JSON pointers into the value still apply. */
export function marked(value: unknown): unknown {
  const order = orderOf(value);
  if (!order && !(MARK in first(value))) return value;
  const copy = inOrder(value, order);
  const holder = first(copy);
  holder[MARK] = MARK in holder ? [order, holder[MARK]] : order;
  return copy;
}

/** Reverses marked(). */
export function unmarked(value: unknown): unknown {
  if (!(MARK in first(value))) return value;
  const copy = inOrder(value, "");
  const holder = first(copy);
  const mark = holder[MARK];
  const [order, ...own] = Array.isArray(mark) ? mark : [mark];
  if (typeof order !== "string") return value;
  if (own.length) holder[MARK] = own[0];
  else Reflect.deleteProperty(holder, MARK);
  return inOrder(copy, order);
}
