// Chunks, states and replies: the values that a run shows while it is going on.
import { Fail, warn } from "../errors.js";
import { parse, parseChecked, stringify } from "../values/json.js";
import type { KafkaRecord } from "../records.js";
import { scope } from "./scope.js";
import type { Receiver } from "../values/type-changes.js";
import { encode } from "../values/values.js";

export const REPLY = "$reply:";
const MAX_BYTES = 250_000;

/** A signal whose sender may be waiting for a reply. */
export interface Request<T> {
  readonly payload: T;
  /** The Kafka record whose value is the payload, if a source sent the signal. */
  readonly record?: KafkaRecord;
  /** Answers the sender, with the next commit. Only the first reply counts. Throws a RangeError above 250,000 bytes. */
  reply(value?: unknown): void;
}

/** Returns the JSON text that readers get. `anyText` admits text that PostgreSQL cannot store. */
export function encodeLive(what: string, value: unknown, anyText: boolean, receiver?: Receiver): string {
  const encoded = encode(what, value ?? null, anyText, Infinity, receiver);
  const text = typeof value === "string" ? encoded : stringify(parseChecked(encoded));
  if (Buffer.byteLength(text) <= MAX_BYTES) return text;
  throw new RangeError(`${what} exceeds ${MAX_BYTES} bytes; store it elsewhere and pass a reference`);
}

export const plainState = (value: unknown): unknown => parse(encodeLive("the state", value, false));

/**
 * Sends a value, such as a model's token, to the readers of the run's stream. It never waits for them. Call it in a
 * step. If the step is retried, readers are told to discard its chunks. Throws a TypeError if the value has no JSON
 * form, a RangeError above 250,000 bytes, and Fail outside a step. In a tool it only logs a warning.
 */
export function writeChunk(value: unknown): void {
  const write = scope.getStore()?.writeChunk;
  if (!write) throw new Fail("writeChunk() can be used only inside a step", { reason: "invalid_use" });
  write(value);
}

/** Drops the chunks of a tool. An error would make the outcome of its call unknown. */
export function inTool<T>(name: string, work: () => T): T {
  let warned = false;
  const drop = () => {
    if (!warned) warn(`tool ${name} called writeChunk(); only a step's chunks reach the stream`);
    warned = true;
  };
  return scope.run({ ...scope.getStore(), writeChunk: drop }, work);
}
