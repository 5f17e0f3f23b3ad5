// Reads single partitions without a consumer group. A KafkaJS consumer needs a group, and joining one takes seconds.
import { createRequire } from "node:module";
import { setTimeout as delay } from "node:timers/promises";
import kafkajs, { type Batch, type Cluster, type Kafka, type KafkaJSProtocolError, type KafkaMessage } from "kafkajs";

const READ_COMMITTED = 1;
const FETCH_BYTES = 4 << 20;
const ATTEMPTS = 30;
const RETRY_MS = 1000;
// Removes aborted and control records. It is not exported, which is why package.json pins the version.
const CommittedBatch: new (
  topic: string,
  offset: string,
  data: unknown,
) => Batch & { isEmptyIncludingFiltered(): boolean } = createRequire(import.meta.url)("kafkajs/src/consumer/batch.js");

export interface Position {
  partition: number;
  offset: string;
}

export class TopicReader {
  private cluster!: Cluster;
  private closed = false;

  constructor(
    kafka: Kafka,
    private readonly topic: string,
  ) {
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

  /** The partition of a key, or all partitions. */
  partitions(key?: string): number[] {
    const partitionMetadata = this.cluster.findTopicPartitionMetadata(this.topic);
    if (key === undefined) return partitionMetadata.map((partition) => partition.partitionId);
    return [
      kafkajs.Partitioners.DefaultPartitioner()({
        topic: this.topic,
        partitionMetadata,
        message: { key, value: null },
      }),
    ];
  }

  position(partition: number, fromBeginning: boolean): Promise<Position> {
    return this.withRetries(async () => {
      const [topic] = await this.cluster.fetchTopicsOffset([
        { topic: this.topic, partitions: [{ partition }], fromBeginning },
      ]);
      return { partition, offset: topic!.partitions[0]!.offset };
    });
  }

  /** Advances `position` and returns the committed records on the way, without waiting for new ones. */
  read(position: Position): Promise<{ messages: KafkaMessage[]; atEnd: boolean }> {
    return this.withRetries(async () => {
      const { partition, offset } = position;
      const [nodeId = ""] = Object.keys(this.cluster.findLeaderForPartitions(this.topic, [partition]));
      const broker = await this.cluster.findBroker({ nodeId });
      const topics = [{ topic: this.topic, partitions: [{ partition, fetchOffset: offset, maxBytes: FETCH_BYTES }] }];
      try {
        const { responses } = await broker.fetch({ isolationLevel: READ_COMMITTED, maxWaitTime: 0, topics });
        const data = responses[0].partitions[0];
        const batch = new CommittedBatch(this.topic, offset, data);
        if (batch.isEmptyIncludingFiltered()) return { messages: [], atEnd: true };
        position.offset = String(BigInt(batch.lastOffset()) + 1n);
        return { messages: batch.messages, atEnd: position.offset === data.lastStableOffset };
      } catch (error) {
        if ((error as KafkaJSProtocolError).type !== "OFFSET_OUT_OF_RANGE") throw error;
        position.offset = (await this.position(partition, true)).offset;
        return { messages: [], atEnd: false };
      }
    });
  }

  private async withRetries<T>(request: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      if (this.closed) throw new Error("the client is closed");
      try {
        if (attempt > 1) await this.cluster.connect();
        await (attempt > 1 ? this.cluster.refreshMetadata() : this.cluster.refreshMetadataIfNecessary());
        return await request();
      } catch (error) {
        if (attempt === ATTEMPTS || (error instanceof kafkajs.KafkaJSProtocolError && !error.retriable)) throw error;
        await delay(RETRY_MS);
      }
    }
  }
}
