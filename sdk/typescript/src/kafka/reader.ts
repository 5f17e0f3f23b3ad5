// Reads the committed records of a tenant's results topics from offsets that the caller keeps.
// The partitions of all these topics are numbered together; see TopicReader.number().
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterTopicMetadata, ResponseError } from "@platformatic/kafka";
import type { fetchV17 } from "@platformatic/kafka/apis";
import { causes, type Connection, KafkaError } from "./connection.js";
import type { Consumer } from "./library.js";

export const POLL_MS = 50;
const OUTAGE_PAUSE_MS = 1000;
const FETCH_BYTES = 8 << 20;
const PARTITION_BYTES = 1 << 20;
const EARLIEST = -2n;
const LATEST = -1n;
const CONTROL_BATCH = 0x20;
const TOPIC_STRIDE = 2 ** 31;
const LIST_MS = 30_000; // listing a large cluster is expensive

/** The next offset to read, by partition. A missing partition is read from its beginning. */
export type Offsets = Map<number, bigint>;

export interface Message {
  partition: number;
  offset: bigint;
  key: string;
  value: Buffer;
  /** The header of that name, which the events of a run have. */
  handler?: string;
  /** The request ID that started the run, which the event of its end has. */
  submission?: string;
}

export interface Read {
  partition: number;
  messages: Message[];
  atEnd: boolean;
}

/** The library has already emptied the batches of aborted transactions. */
function take(partition: number, data: fetchV17.FetchResponsePartition, cursor: Offsets): Read {
  const messages: Message[] = [];
  const start = cursor.get(partition) ?? 0n;
  let next = start;
  for (const batch of data.records ?? []) {
    for (const { offsetDelta, key, value, headers } of batch.attributes & CONTROL_BATCH ? [] : batch.records) {
      const offset = batch.firstOffset + BigInt(offsetDelta);
      const header = (wanted: string) => headers.find(([name]) => String(name) === wanted)?.[1]?.toString();
      if (offset < start || !value) continue;
      const [handler, submission] = [header("handler"), header("holdfast-submission")];
      messages.push({ partition, offset, key: String(key), value, handler, submission });
    }
    next = batch.firstOffset + BigInt(batch.lastOffsetDelta + 1);
  }
  cursor.set(partition, next);
  return { partition, messages, atEnd: next >= data.lastStableOffset };
}

export class TopicReader {
  private handle?: Consumer;
  private fetches = 0;
  private answered = false;
  private ends?: Promise<Offsets>;
  private nextEnds?: Promise<Offsets>;
  private listed?: { at: number; names: string[] };
  /** Every topic seen so far. */
  private readonly numbered: string[] = [];

  constructor(
    readonly connection: Connection,
    private readonly results: string,
    private readonly tenantId: string,
  ) {}

  number(topic: string, partition: number): number {
    if (!this.numbered.includes(topic)) this.numbered.push(topic);
    return this.numbered.indexOf(topic) * TOPIC_STRIDE + partition;
  }

  /** The reverse of number(). */
  locate(number: number): { topic: string; partition: number } {
    return { topic: this.numbered[Math.floor(number / TOPIC_STRIDE)]!, partition: number % TOPIC_STRIDE };
  }

  private get consumer(): Consumer {
    return (this.handle ??= this.connection.consumer({ maxWaitTime: 0, maxBytes: FETCH_BYTES }));
  }

  /** Throws `error` unless it is an outage of a cluster that has answered before. Readers outlast those. */
  async outlast(error: unknown): Promise<void> {
    if (!this.answered || !(error instanceof KafkaError) || !error.retriable) throw error;
    await delay(OUTAGE_PAUSE_MS);
  }

  private async call<T>(request: () => Promise<T>): Promise<T> {
    const answer = await this.connection.call(`reading ${this.results}`, () =>
      request().catch((error) => {
        this.handle?.clearMetadata(); // a leader may have moved
        this.listed = undefined;
        throw error;
      }),
    );
    this.answered = true;
    return answer;
  }

  /** The results topic and the routed ones, as far as the login can see them. */
  private async topics(): Promise<string[]> {
    if (this.listed && performance.now() - this.listed.at < LIST_MS) return this.listed.names;
    const own = [this.results, `${this.results}.tenant.${this.tenantId}`];
    const visible = await this.consumer.topicNames();
    const names = visible.filter((name) => own.includes(name) || name.startsWith(`${this.results}.handler.`));
    if (!names.length) names.push(this.results); // so that Kafka says why it is missing
    this.consumer.topics.clear();
    this.consumer.topics.trackAll(...names);
    this.listed = { at: performance.now(), names };
    return names;
  }

  /** At most five seconds old. */
  private async metadata(): Promise<Map<string, ClusterTopicMetadata>> {
    const names = await this.topics();
    const { topics } = await this.consumer.metadata({ topics: names });
    return new Map(names.map((name) => [name, topics.get(name)!]));
  }

  private all(topics: Map<string, ClusterTopicMetadata>): number[] {
    return [...topics].flatMap(([name, topic]) => topic.partitions.map((_, index) => this.number(name, index)));
  }

  partitions(): Promise<number[]> {
    return this.call(async () => this.all(await this.metadata()));
  }

  private async offsets(timestamp: bigint): Promise<Offsets> {
    const offsets = await this.consumer.listOffsets({ topics: await this.topics(), timestamp });
    return new Map([...offsets].flatMap(([name, list]) => list.map((offset, i) => [this.number(name, i), offset])));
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
      const topics = await this.metadata();
      const partitions = only ?? this.all(topics);
      // A broker fills its response in the order of the request, so each partition takes a turn at the front.
      const first = this.fetches++ % partitions.length;
      const requests = new Map<string, { node: number; topicId: string; numbers: number[] }>();
      for (const number of [...partitions.slice(first), ...partitions.slice(0, first)]) {
        const { topic, partition } = this.locate(number);
        const node = topics.get(topic)?.partitions[partition]?.leader ?? -1;
        if (node < 0) throw Object.assign(new Error(`${topic}:${partition} has no leader`), { canRetry: true });
        const request = requests.get(`${topic} ${node}`) ?? { node, topicId: topics.get(topic)!.id, numbers: [] };
        requests.set(`${topic} ${node}`, request);
        request.numbers.push(number);
      }
      return Promise.all([...requests.values()].map((r) => this.fetch(r.node, r.topicId, r.numbers, cursor)));
    });
    return fetched.flat().map(([number, data]) => take(number, data, cursor));
  }

  /** Fetches partitions of one topic from their leader. */
  private async fetch(
    node: number,
    topicId: string,
    numbers: number[],
    cursor: Offsets,
  ): Promise<[number, fetchV17.FetchResponsePartition][]> {
    const base = this.number(this.locate(numbers[0]!).topic, 0);
    const partitions = numbers.map((number) => ({
      partition: number - base,
      fetchOffset: cursor.get(number) ?? 0n,
      partitionMaxBytes: PARTITION_BYTES,
      currentLeaderEpoch: -1,
      lastFetchedEpoch: -1,
    }));
    try {
      const { responses } = await this.consumer.fetch({ node, topics: [{ topicId, partitions }] });
      return responses.flatMap((response) => response.partitions).map((data) => [base + data.partitionIndex, data]);
    } catch (error) {
      if (!causes(error).some((cause) => cause.apiId === "OFFSET_OUT_OF_RANGE")) throw error;
      const earliest = await this.offsets(EARLIEST);
      for (const topic of ((error as ResponseError).response as fetchV17.FetchResponse).responses)
        for (const { partitionIndex, errorCode } of topic.partitions)
          if (errorCode === 1) cursor.set(base + partitionIndex, earliest.get(base + partitionIndex)!);
      return this.fetch(node, topicId, numbers, cursor);
    }
  }
}
