// The Kafka record from which a source started a run or sent a signal.
import { withSortedKeys } from "./values/json.js";

/** Everything about a source's record except its value, which is the input or the signal's payload. */
export interface KafkaRecord {
  topic: string;
  partition: number;
  offset: number;
  timestamp?: Date;
  /** Text, or the value of a JSON or Avro key. Undefined if it is absent or binary. */
  key?: unknown;
  keyBytes?: Uint8Array;
  /** In the producer's order. A name may repeat. */
  headers: [name: string, value: Uint8Array | null][];
  /** The full name of the value's Avro type, or else its CloudEvent type. */
  type?: string;
  /** The attributes of a CloudEvent, such as id and source. */
  cloudEvent: Record<string, string>;
  tombstone: boolean;
  /** Returns the last header with this name, in any case, as UTF-8 text. */
  header(name: string): string | undefined;
}

export interface WireRecord {
  topic: string;
  partition: number;
  offset: number;
  timestamp_ms: number;
  key?: unknown;
  key_base64?: string;
  headers?: { name: string; value?: string | null; base64?: string }[];
  type?: string;
  cloud_event?: Record<string, string>;
  tombstone?: boolean;
}

const YEAR_10000_MS = 253_402_300_800_000;
const decoded = (base64?: string) => (base64 === undefined ? undefined : Buffer.from(base64, "base64"));
const encoded = (data?: Uint8Array | null) => (data ? Buffer.from(data).toString("base64") : undefined);

export function kafkaRecord(stored: WireRecord): KafkaRecord {
  // Storage changes the order of fields, and a replay must see the same.
  const wire = withSortedKeys(stored) as WireRecord;
  const headers = (wire.headers ?? []).map(({ name, value, base64 }): [string, Buffer | null] => [
    name,
    typeof value === "string" ? Buffer.from(value) : (decoded(base64) ?? null),
  ]);
  const record: KafkaRecord = {
    topic: wire.topic,
    partition: wire.partition,
    offset: wire.offset,
    timestamp: wire.timestamp_ms >= 0 && wire.timestamp_ms < YEAR_10000_MS ? new Date(wire.timestamp_ms) : undefined,
    key: wire.key ?? undefined,
    keyBytes: decoded(wire.key_base64),
    headers,
    type: wire.type,
    cloudEvent: wire.cloud_event ?? {},
    tombstone: wire.tombstone ?? false,
    header: (name) => headers.filter(([key]) => key.toLowerCase() === name.toLowerCase()).pop()?.[1]?.toString(),
  };
  return Object.defineProperty(record, "header", { enumerable: false });
}

export function wireRecord(record: Partial<KafkaRecord>): WireRecord {
  const { topic = "", partition = 0, offset = 0, key, type, tombstone } = record;
  return {
    topic,
    partition,
    offset,
    timestamp_ms: record.timestamp?.getTime() ?? -1,
    key,
    key_base64: encoded(record.keyBytes),
    headers: record.headers?.map(([name, value]) => ({ name, base64: encoded(value) })),
    type,
    cloud_event: record.cloudEvent,
    tombstone,
  };
}
