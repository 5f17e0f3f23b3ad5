// Reads the committed records of a topic from offsets that the caller keeps.
import type { ClusterTopicMetadata, fetchV17, ResponseError } from "@platformatic/kafka";
import { causes, type Connection } from "./connection.js";
import type { Consumer } from "./library.js";

export const POLL_MS = 50;
const FETCH_BYTES = 8 << 20;
const PARTITION_BYTES = 1 << 20;
const EARLIEST = -2n;
const LATEST = -1n;
const CONTROL_BATCH = 0x20;

/** The next offset to read, by partition. A missing partition is read from its beginning. */
export type Offsets = Map<number, bigint>;

export interface Message {
  partition: number;
  offset: bigint;
  key: string;
  value: Buffer;
}

export interface Read {
  partition: number;
  messages: Message[];
  atEnd: boolean;
}

/** The library has already emptied the batches of aborted transactions. */
function take(data: fetchV17.FetchResponsePartition, cursor: Offsets): Read {
  const partition = data.partitionIndex;
  const messages: Message[] = [];
  const start = cursor.get(partition) ?? 0n;
  let next = start;
  for (const batch of data.records ?? []) {
    for (const { offsetDelta, key, value } of batch.attributes & CONTROL_BATCH ? [] : batch.records) {
      const offset = batch.firstOffset + BigInt(offsetDelta);
      if (offset >= start && value) messages.push({ partition, offset, key: String(key), value });
    }
    next = batch.firstOffset + BigInt(batch.lastOffsetDelta + 1);
  }
  cursor.set(partition, next);
  return { partition, messages, atEnd: next >= data.lastStableOffset };
}

export class TopicReader {
  private handle?: Consumer;
  private fetches = 0;
  private ends?: Promise<Offsets>;
  private nextEnds?: Promise<Offsets>;

  constructor(
    readonly connection: Connection,
    readonly topic: string,
  ) {}

  private get consumer(): Consumer {
    if (!this.handle) {
      this.handle = this.connection.consumer({ maxWaitTime: 0, maxBytes: FETCH_BYTES });
      this.handle.topics.track(this.topic);
    }
    return this.handle;
  }

  private call<T>(request: () => Promise<T>): Promise<T> {
    return this.connection.call(`reading ${this.topic}`, () =>
      request().catch((error) => {
        this.handle?.clearMetadata(); // a leader may have moved
        throw error;
      }),
    );
  }

  /** At most five seconds old. */
  private async metadata(): Promise<ClusterTopicMetadata> {
    return (await this.consumer.metadata({ topics: [this.topic] })).topics.get(this.topic)!;
  }

  partitionCount(): Promise<number> {
    return this.call(async () => (await this.metadata()).partitionsCount);
  }

  private async offsets(timestamp: bigint): Promise<Offsets> {
    const offsets = await this.consumer.listOffsets({ topics: [this.topic], timestamp });
    return new Map(offsets.get(this.topic)!.entries());
  }

  /** Returns offsets that are read after this call. Callers that arrive during a request share the next, or its failure. */
  endOffsets(): Promise<Offsets> {
    const request = () => (this.ends = this.call(() => this.offsets(LATEST)).finally(() => (this.ends = undefined)));
    if (!this.ends && !this.nextEnds) return request();
    return (this.nextEnds ??= this.ends!.finally(() => (this.nextEnds = undefined)).then(request));
  }

  /** Advances `cursor` and returns the records on the way, without waiting for new ones. Default: every partition. */
  async read(cursor: Offsets, only?: number[]): Promise<Read[]> {
    const fetched = await this.call(async () => {
      const topic = await this.metadata();
      const partitions = only ?? [...topic.partitions.keys()];
      // A broker fills its response in the order of the request, so each partition takes a turn at the front.
      const first = this.fetches++ % partitions.length;
      const byLeader = new Map<number, number[]>();
      for (const partition of [...partitions.slice(first), ...partitions.slice(0, first)]) {
        const leader = topic.partitions[partition]?.leader ?? -1;
        if (leader < 0) throw Object.assign(new Error(`partition ${partition} has no leader`), { canRetry: true });
        byLeader.set(leader, [...(byLeader.get(leader) ?? []), partition]);
      }
      return Promise.all([...byLeader].map(([node, led]) => this.fetch(node, topic.id, led, cursor)));
    });
    return fetched.flat().map((data) => take(data, cursor));
  }

  private async fetch(
    node: number,
    topicId: string,
    numbers: number[],
    cursor: Offsets,
  ): Promise<fetchV17.FetchResponsePartition[]> {
    const partitions = numbers.map((partition) => ({
      partition,
      fetchOffset: cursor.get(partition) ?? 0n,
      partitionMaxBytes: PARTITION_BYTES,
      currentLeaderEpoch: -1,
      lastFetchedEpoch: -1,
    }));
    try {
      const { responses } = await this.consumer.fetch({ node, topics: [{ topicId, partitions }] });
      return responses.flatMap((response) => response.partitions);
    } catch (error) {
      if (!causes(error).some((cause) => cause.apiId === "OFFSET_OUT_OF_RANGE")) throw error;
      const earliest = await this.offsets(EARLIEST);
      for (const topic of ((error as ResponseError).response as fetchV17.FetchResponse).responses)
        for (const { partitionIndex, errorCode } of topic.partitions)
          if (errorCode === 1) cursor.set(partitionIndex, earliest.get(partitionIndex)!);
      return this.fetch(node, topicId, numbers, cursor);
    }
  }
}
