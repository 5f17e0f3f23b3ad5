// The form in which a model's response is recorded: JSON, with each text once and without the request.
import { isObject } from "../values/values.js";

/** A content part or stream part of the AI SDK's provider specification. */
export interface Part {
  type: string;
  id?: string;
  delta?: string;
  toolCallId?: string;
  toolName?: string;
  input?: string;
  providerMetadata?: unknown;
  [field: string]: unknown;
}

const TAG = "$holdfast_ai";
const DROPPED = /^(raw|ping|tool-input-.*)$/;

export function toJson(value: unknown): unknown {
  if (value instanceof Date) return { [TAG]: "date", value: value.toJSON() };
  if (value instanceof URL) return { [TAG]: "url", value: value.href };
  if (value instanceof Uint8Array)
    return { [TAG]: Buffer.isBuffer(value) ? "buffer" : "bytes", value: Buffer.from(value).toString("base64") };
  if (Array.isArray(value)) return value.map(toJson);
  if (!isObject(value)) return typeof value === "number" && !Number.isFinite(value) ? null : value;
  if (typeof value.toJSON === "function") return toJson(value.toJSON());
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, toJson(item)]));
}

export function fromJson<T>(value: unknown): T {
  if (Array.isArray(value)) return value.map(fromJson) as T;
  if (!isObject(value)) return value as T;
  if (value[TAG] === "date") return new Date(String(value.value)) as T;
  if (value[TAG] === "url") return new URL(String(value.value)) as T;
  if (value[TAG] === "buffer") return Buffer.from(String(value.value), "base64") as T;
  if (value[TAG] === "bytes") return new Uint8Array(Buffer.from(String(value.value), "base64")) as T;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, fromJson(item)])) as T;
}

/** Gives each tool call an ID of its own. Some providers repeat IDs or send none. */
export function separateCallIds(parts: Part[]): void {
  const seen = new Set<string>();
  for (const part of parts) {
    if (part.type !== "tool-call" || part.providerExecuted) continue;
    const base = (part.toolCallId ||= "call");
    for (let count = 2; seen.has(part.toolCallId); count++) part.toolCallId = `${base}_${count}`;
    seen.add(part.toolCallId);
  }
}

/** Adds a stream part to the record. Consecutive deltas are joined. */
export function append(parts: Part[], part: Part): void {
  if (DROPPED.test(part.type)) return;
  const last = parts.at(-1);
  const continues = last?.type === part.type && last.id === part.id && !part.providerMetadata;
  if (continues && last.delta !== undefined) last.delta += part.delta ?? "";
  else parts.push({ ...part });
}

/** Returns the parts to replay, with the input of each tool call streamed again in one piece. */
export function expanded(parts: Part[]): Part[] {
  return parts.flatMap((part) => {
    if (part.type !== "tool-call") return [part];
    const { toolCallId: id, toolName, input: delta, providerExecuted, dynamic } = part;
    return [
      { type: "tool-input-start", id, toolName, providerExecuted, dynamic },
      { type: "tool-input-delta", id, delta },
      { type: "tool-input-end", id },
      part,
    ];
  });
}

export interface Response {
  content: Part[];
  finishReason?: unknown;
  request?: unknown;
  response?: { body?: unknown };
  [field: string]: unknown;
}

/** Returns the response in the form of doGenerate(). An earlier build may have streamed it. */
export function asGenerated(recorded: Response): Response {
  if (recorded.finishReason) return recorded;
  const result: Response = { warnings: [], ...recorded, content: [] };
  const open = new Map<string, Part>();
  for (const { type, ...fields } of recorded.content) {
    const [, kind, phase] = /^(text|reasoning)-(start|delta|end)$/.exec(type) ?? [];
    if (kind) {
      const key = `${kind}:${fields.id}`;
      if (phase === "start" || !open.has(key)) result.content.push(open.set(key, { type: kind, text: "" }).get(key)!);
      const part = open.get(key)!;
      part.text += fields.delta ?? "";
      part.providerMetadata = fields.providerMetadata ?? part.providerMetadata;
    } else if (type === "finish" || type === "stream-start") Object.assign(result, fields);
    else if (type === "response-metadata") result.response = { ...result.response, ...(fields as object) };
    else result.content.push({ type, ...fields });
  }
  return result;
}

/** Returns the parts of doStream(). An earlier build may have generated the response. */
export function asStreamed({ content, finishReason, usage, providerMetadata, warnings, response }: Response): Part[] {
  if (!finishReason) return content;
  const parts = content.flatMap((part, index): Part[] => {
    const { type, text, providerMetadata } = part;
    if (type !== "text" && type !== "reasoning") return [part];
    const id = String(index);
    return [{ type: `${type}-start`, id, providerMetadata }, { type: `${type}-delta`, id, delta: String(text) }, { type: `${type}-end`, id }];
  });
  const head = [{ type: "stream-start", warnings }, { type: "response-metadata", ...response }];
  return [...head, ...parts, { type: "finish", finishReason, usage, providerMetadata }];
}
