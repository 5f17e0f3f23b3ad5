/** Messages for the application's own Kafka topics. */
import { createHash } from "node:crypto";
import { encode } from "../values/values.js";

export const PUBLISH = "$publish:";
const MAX_BYTES = 450_000;
const MAX_HEADERS = 50;
const ID_HEADER = "holdfast-message-id";

export type MessageHeaders = Record<string, string | Uint8Array>;

/** A published message, as a consumer receives it. */
export interface Published {
  topic: string;
  key: Buffer | null;
  value: Buffer | null;
  headers: Record<string, Buffer>;
}

/** An item of a decision's `publish`. */
export interface Publication {
  topic: string;
  key_base64: string | null;
  value_base64: string | null;
  headers_base64: Record<string, string>;
}

function bytes(what: string, value: unknown): Buffer {
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  if (typeof value !== "string") throw new TypeError(`${what} must be a string or a Uint8Array`);
  if (/\p{Surrogate}/u.test(value)) throw new RangeError(`${what} is not valid Unicode`);
  return Buffer.from(value);
}

export function publication(topic: string, key: unknown, value: unknown, headers: MessageHeaders): Publication {
  if (!/^[\w.-]{1,249}$/.test(topic)) throw new RangeError(`"${topic}" is not a valid Kafka topic name`);
  const what = `the message for "${topic}"`;
  if (value === undefined) throw new TypeError(`${what} has no value; pass null for a tombstone`);
  const data = value === null ? null : bytes(what, ArrayBuffer.isView(value) ? value : encode(what, value).trimStart());
  const keyData = key === null ? null : bytes(`the key of ${what}`, key);
  if (Symbol.iterator in headers) throw new TypeError(`the headers of ${what} must be a plain object`);
  const fields = Object.entries(headers).map(([name, text]) => [name, bytes(`header "${name}"`, text)] as const);
  if (fields.length > MAX_HEADERS) throw new RangeError(`${what} has more than ${MAX_HEADERS} headers`);
  let size = (keyData?.length ?? 0) + (data?.length ?? 0);
  for (const [name, text] of fields) {
    if (name === "" || name === ID_HEADER || name.includes("\0"))
      throw new RangeError(`"${name}" cannot be the name of a header`);
    size += bytes("a header name", name).length + text.length;
  }
  if (size > MAX_BYTES) throw new RangeError(`${what} has ${size} bytes; the limit is ${MAX_BYTES}`);
  return {
    topic,
    key_base64: keyData?.toString("base64") ?? null,
    value_base64: data?.toString("base64") ?? null,
    headers_base64: Object.fromEntries(fields.map(([name, text]) => [name, text.toString("base64")])),
  };
}

export function digest(sent: Publication): string {
  return createHash("sha256").update(JSON.stringify(sent)).digest("hex").slice(0, 32);
}

export function message(sent: Publication): Published {
  const decode = (text: string): Buffer => Buffer.from(text, "base64");
  return {
    topic: sent.topic,
    key: sent.key_base64 === null ? null : decode(sent.key_base64),
    value: sent.value_base64 === null ? null : decode(sent.value_base64),
    headers: Object.fromEntries(Object.entries(sent.headers_base64).map(([name, text]) => [name, decode(text)])),
  };
}
