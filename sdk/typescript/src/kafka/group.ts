// Reads the results topics as a member of a consumer group. The library sends heartbeats however long the caller takes.
import { setTimeout as delay } from "node:timers/promises";
import { causes } from "./connection.js";
import type { Consumer } from "./library.js";
import { type Message, type Offsets, POLL_MS, type TopicReader } from "./reader.js";

const COMMIT_MS = 1000;
const SESSION_MS = 30_000;
const EMBEDDED_SESSION_MS = 6000; // the embedded broker waits for nearly a session before it moves partitions
const HEARTBEAT_MS = 1000;
const REBALANCE_MS = 300_000; // how long the group waits for a member that is working on a record
const PROTOCOLS = [{ name: "roundrobin", version: 0 }];

export class GroupMember {
  private consumer?: Consumer;
  /** "joining" while the library rejoins by itself. */
  private state: "outside" | "joining" | "member" = "outside";
  /** Counts joins. Records that were fetched before a join may belong to another member. */
  private joins = 0;
  private partitionCount = 0;
  /** Resolves when the caller has finished with its current record. */
  private handling: Promise<void> = Promise.resolve();
  private readonly handled: Offsets = new Map();
  private readonly uncommitted: Offsets = new Map();
  private commits: Promise<void> = Promise.resolve();
  private left?: Promise<void>;

  constructor(
    private readonly reader: TopicReader,
    private readonly groupId: string,
  ) {}

  /** A record counts as handled when the next is requested. */
  async *messages(): AsyncGenerator<Message> {
    const timer = setInterval(() => void this.commit(), COMMIT_MS).unref();
    try {
      while (!this.left) {
        try {
          if (this.state === "outside") await this.join();
          yield* this.untilRebalance();
          await delay(POLL_MS);
        } catch (error) {
          await this.reader.outlast(error);
          this.state = "outside";
        }
      }
    } finally {
      clearInterval(timer);
      await this.leave();
    }
  }

  private async *untilRebalance(): AsyncGenerator<Message> {
    const { joins } = this;
    const current = () => this.state === "member" && this.joins === joins && !this.left;
    if (!current()) return;
    const partitions = (this.consumer!.assignments ?? []).flatMap(({ topic, partitions }) =>
      partitions.map((partition) => this.reader.number(topic, partition)),
    );
    const cursor = await this.positions(partitions);
    while (current()) {
      const reads = await this.reader.read(cursor, partitions);
      for (const message of reads.flatMap((read) => read.messages)) {
        if (!current()) return;
        const { promise, resolve: done } = Promise.withResolvers<void>();
        this.handling = promise;
        try {
          yield message;
          for (const offsets of [this.handled, this.uncommitted]) offsets.set(message.partition, message.offset + 1n);
        } finally {
          done();
        }
      }
      if ((await this.reader.partitions()).length !== this.partitionCount && current()) this.state = "outside";
      if (reads.every((read) => read.atEnd)) await delay(POLL_MS);
    }
  }

  /** Commits the handled records and gives up the partitions. */
  leave(): Promise<void> {
    const committed = () => Promise.race([this.commit(), delay(5000, undefined, { ref: false })]);
    return (this.left ??= committed().then(() => this.consumer && this.reader.connection.release(this.consumer)));
  }

  private open(): Consumer {
    const consumer: Consumer = this.reader.connection.consumer({
      groupId: this.groupId,
      protocols: PROTOCOLS,
      heartbeatInterval: HEARTBEAT_MS,
      rebalanceTimeout: REBALANCE_MS,
      requestTimeout: REBALANCE_MS + SESSION_MS, // a join is answered when every member has joined
      // Runs before each join. Another member must not receive the record that the caller is working on.
      protocolsMetadata: async () => {
        this.state = "joining";
        const timer = setInterval(() => consumer.keepSession(), HEARTBEAT_MS).unref();
        await this.handling;
        clearInterval(timer);
        await this.commit();
        return Buffer.alloc(0);
      },
    });
    consumer.on("error", () => (this.state = "outside"));
    consumer.on("consumer:group:join", () => {
      this.state = "member";
      this.joins++;
      this.uncommitted.clear();
    });
    return consumer;
  }

  private async join(): Promise<void> {
    const partitions = await this.reader.partitions();
    this.partitionCount = partitions.length;
    const attempt = async () => {
      this.consumer ??= this.open();
      for (const { topic } of partitions.map((number) => this.reader.locate(number)))
        if (!this.consumer.topics.has(topic)) this.consumer.topics.track(topic);
      const embedded = (await this.consumer.metadata({ topics: [] })).id?.startsWith("mockCluster");
      try {
        await this.consumer.joinGroup({ sessionTimeout: embedded ? EMBEDDED_SESSION_MS : SESSION_MS });
      } catch (error) {
        if (!causes(error).some((cause) => cause.needsRejoin)) throw error;
        throw Object.assign(new Error("the group is rebalancing"), { canRetry: true });
      }
    };
    await this.call(attempt, REBALANCE_MS + SESSION_MS);
  }

  private call<T>(request: () => Promise<T>, deadlineMs?: number): Promise<T> {
    return this.reader.connection.call(`reading as group ${this.groupId}`, request, deadlineMs);
  }

  /** Skips the records that this member has handled, even if their commit failed. */
  private async positions(partitions: number[]): Promise<Offsets> {
    const cursor: Offsets = new Map();
    if (!partitions.length) return cursor;
    const places = partitions.map((number) => this.reader.locate(number));
    const topics = [...new Set(places.map((place) => place.topic))].map((topic) => ({
      topic,
      partitions: places.filter((place) => place.topic === topic).map((place) => place.partition),
    }));
    const committed = await this.call(() => this.consumer!.listCommittedOffsets({ topics }));
    for (const partition of partitions) {
      const place = this.reader.locate(partition);
      const stored = committed.get(place.topic)?.[place.partition] ?? -1n;
      const handled = this.handled.get(partition) ?? -1n;
      if (handled > stored) this.uncommitted.set(partition, handled);
      if (stored >= 0n || handled >= 0n) cursor.set(partition, handled > stored ? handled : stored);
    }
    return cursor;
  }

  /** Never rejects: the next commit repeats the offsets. */
  private commit(): Promise<void> {
    return (this.commits = this.commits.then(async () => {
      const sent = [...this.uncommitted];
      const offsets = sent.map(([number, offset]) => ({ ...this.reader.locate(number), offset, leaderEpoch: -1 }));
      if (!offsets.length) return;
      try {
        await this.consumer!.commit({ offsets });
      } catch {
        return;
      }
      for (const [partition, offset] of sent)
        if (this.uncommitted.get(partition) === offset) this.uncommitted.delete(partition);
    }));
  }
}
