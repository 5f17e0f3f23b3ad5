// Reads a topic without a consumer group. A KafkaJS consumer needs a group, and joining one takes seconds.
import { setTimeout as delay } from "node:timers/promises";
import kafkajs, { type Batch, type Cluster, type Kafka, type KafkaJSProtocolError, type KafkaMessage } from "kafkajs";
import { addCodecs, Undecodable } from "./codecs.js";

export const POLL_MS = 50;
const REFRESH_MS = 5000;
const READ_COMMITTED = 1;
const FETCH_BYTES = 4 << 20;
const ATTEMPTS = 30;
const RETRY_MS = 1000;
// Removes aborted and control records. It is not exported, which is why package.json pins the version.
const CommittedBatch: new (
  topic: string,
  offset: string,
  data: unknown,
) => Batch & { isEmptyIncludingFiltered(): boolean } =
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- it has no types
  require("kafkajs/src/consumer/batch.js");

/** The next offset to read, by partition. A missing partition is read from its beginning. */
export type Offsets = Map<number, bigint>;

export interface Read {
  partition: number;
  messages: KafkaMessage[];
  atEnd: boolean;
}

export class TopicReader {
  private cluster!: Cluster;
  private closed = false;
  /** The last fetch from each broker. Concurrent fetches make KafkaJS open sockets that it never closes. */
  private readonly fetches = new Map<string, Promise<unknown>>();
  private refreshed = performance.now();

  constructor(
    kafka: Kafka,
    private readonly topic: string,
  ) {
    addCodecs();
    kafka.consumer({
      groupId: "never-joined",
      allowAutoTopicCreation: false,
      partitionAssigners: [
        (config) => {
          this.cluster = config.cluster;
          return kafkajs.PartitionAssigners.roundRobin(config);
        },
      ],
    });
  }

  async connect(): Promise<void> {
    await this.cluster.connect();
    await this.cluster.addTargetTopic(this.topic);
  }

  close(): Promise<void> {
    this.closed = true;
    return this.cluster.disconnect();
  }

  private partitions(): number[] {
    return this.cluster.findTopicPartitionMetadata(this.topic).map((partition) => partition.partitionId);
  }

  private async offsets(partitions: number[], fromBeginning: boolean): Promise<Offsets> {
    const [topic] = await this.cluster.fetchTopicsOffset([
      { topic: this.topic, partitions: partitions.map((partition) => ({ partition })), fromBeginning },
    ]);
    return new Map(topic!.partitions.map(({ partition, offset }) => [partition, BigInt(offset)]));
  }

  endOffsets(): Promise<Offsets> {
    return this.withRetries(() => this.offsets(this.partitions(), false));
  }

  /** Advances `cursor` and returns the committed records on the way, without waiting for new ones. */
  async read(cursor: Offsets): Promise<Read[]> {
    const partitions = await this.withRetries(async () => this.partitions());
    return Promise.all(partitions.map((partition) => this.readPartition(cursor, partition)));
  }

  private readPartition(cursor: Offsets, partition: number): Promise<Read> {
    return this.withRetries(async () => {
      const offset = String(cursor.get(partition) ?? 0n);
      const [nodeId = ""] = Object.keys(this.cluster.findLeaderForPartitions(this.topic, [partition]));
      const broker = await this.cluster.findBroker({ nodeId });
      const topics = [{ topic: this.topic, partitions: [{ partition, fetchOffset: offset, maxBytes: FETCH_BYTES }] }];
      try {
        const fetch = () => {
          this.checkOpen(); // a fetch would reconnect
          return broker.fetch({ isolationLevel: READ_COMMITTED, maxWaitTime: 0, topics });
        };
        const fetched = (this.fetches.get(nodeId) ?? Promise.resolve()).then(fetch, fetch);
        this.fetches.set(nodeId, fetched);
        const { responses } = await fetched;
        const data = responses[0].partitions[0];
        const batch = new CommittedBatch(this.topic, offset, data);
        if (batch.isEmptyIncludingFiltered()) return { partition, messages: [], atEnd: true };
        const next = BigInt(batch.lastOffset()) + 1n;
        cursor.set(partition, next);
        return { partition, messages: batch.messages, atEnd: String(next) === data.lastStableOffset };
      } catch (error) {
        if ((error as KafkaJSProtocolError).type !== "OFFSET_OUT_OF_RANGE") throw error;
        cursor.set(partition, (await this.offsets([partition], true)).get(partition)!);
        return { partition, messages: [], atEnd: false };
      }
    });
  }

  private checkOpen(): void {
    if (this.closed) throw new Error("the client is closed");
  }

  private async withRetries<T>(request: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      this.checkOpen();
      try {
        if (attempt > 1) await this.cluster.connect();
        if (attempt > 1 || performance.now() - this.refreshed > REFRESH_MS) {
          this.refreshed = performance.now();
          await this.cluster.refreshMetadata();
        }
        return await request();
      } catch (error) {
        const refused = error instanceof kafkajs.KafkaJSProtocolError && !error.retriable;
        if (attempt === ATTEMPTS || this.closed || refused || error instanceof Undecodable) throw error;
        await delay(RETRY_MS);
      }
    }
  }
}
