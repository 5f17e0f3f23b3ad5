// One loop that reads the results topic for all waits of a client.
// Every partition is read, because adding partitions moves a task's later events.
import { setTimeout as delay } from "node:timers/promises";
import type { KafkaMessage } from "kafkajs";
import { parseEvent, type ResultEvent } from "./events.js";
import { type Offsets, POLL_MS, type TopicReader } from "./reader.js";

const MAX_PASSES = 4;
const GRACE_MS = 1000;
const ENDS = ["run.succeeded", "run.failed", "run.cancelled", "submission.rejected"];

/** Settles with the event that ends the task's most recent run, or that rejects the request. */
export class Wait {
  readonly ending: Promise<ResultEvent>;
  resolve!: (event: ResultEvent) => void;
  reject!: (error: unknown) => void;
  duplicate = false;
  /** By partition. */
  readonly latest = new Map<number, ResultEvent>();

  constructor(
    private readonly tenantId: string,
    readonly taskId: string,
    /** On the clock of performance.now(). */
    readonly deadline: number,
    public start: Offsets,
    public requestId?: string,
  ) {
    this.ending = new Promise((resolve, reject) => Object.assign(this, { resolve, reject }));
  }

  /** Rejects the wait and returns true if its time is up. */
  expire(graceMs = 0): boolean {
    if (performance.now() < this.deadline + graceMs) return false;
    this.reject(new DOMException(`task "${this.taskId}" has not finished`, "TimeoutError"));
    return true;
  }

  see(partition: number, message: KafkaMessage): void {
    const offset = BigInt(message.offset);
    if (offset < (this.start.get(partition) ?? 0n)) return;
    this.start.set(partition, offset + 1n);
    const event = parseEvent(String(message.value));
    if (event.tenant_id !== this.tenantId) return;
    const { requestId } = this;
    const refusal =
      event.type === "submission.rejected" &&
      requestId &&
      (event.failure.request_id ? event.failure.request_id === requestId : !this.latest.size);
    this.duplicate ||= event.type === "submission.duplicate";
    if (refusal || event.type.startsWith("run.")) this.latest.set(partition, event);
  }
}

/** Waits that read the topic together. */
interface Pass {
  cursor: Offsets;
  waits: Wait[];
  /** The partitions whose end it has reached at least once. */
  scanned: Set<number>;
}

function earliest(starts: Offsets[]): Offsets {
  const cursor = new Map(starts[0]);
  for (const start of starts)
    for (const [partition, offset] of cursor) {
      const other = start.get(partition);
      if (other === undefined) cursor.delete(partition);
      else if (other < offset) cursor.set(partition, other);
    }
  return cursor;
}

export class Results {
  private added: Wait[] = [];
  private running = false;

  constructor(private readonly reader: TopicReader) {}

  add(wait: Wait): void {
    this.added.push(wait);
    if (this.running) return;
    this.running = true;
    setImmediate(() => void this.run());
  }

  /** New waits get a pass of their own, so that a search from the beginning does not delay the others. */
  private async run(): Promise<void> {
    let passes: Pass[] = [];
    // Deadlines are checked after a read, so that a short one still finds a finished task. This covers an outage.
    const watchdog = setInterval(() => {
      for (const wait of [this.added, ...passes.map((pass) => pass.waits)].flat()) wait.expire(GRACE_MS);
    }, GRACE_MS);
    while (passes.length || this.added.length) {
      if (this.added.length && passes.length < MAX_PASSES) {
        const cursor = earliest(this.added.map((wait) => wait.start));
        passes.push({ cursor, waits: this.added, scanned: new Set() });
        this.added = [];
      }
      const atEnd = await Promise.all(passes.map((pass) => this.advance(pass)));
      const current = passes.filter((_, index) => atEnd[index]);
      passes = passes.filter((_, index) => !atEnd[index]);
      const idle = !passes.length;
      const cursor = earliest(current.map((pass) => pass.cursor));
      if (current[0]) passes.push({ ...current[0], cursor, waits: current.flatMap((pass) => pass.waits) });
      for (const pass of passes) pass.waits = pass.waits.filter((wait) => !wait.expire());
      passes = passes.filter((pass) => pass.waits.length);
      if (idle && passes.length) await delay(POLL_MS);
    }
    clearInterval(watchdog);
    this.running = false;
  }

  /** Returns whether the pass has reached the end of the topic. */
  private async advance(pass: Pass): Promise<boolean> {
    let reads;
    try {
      reads = await this.reader.read(pass.cursor);
    } catch (error) {
      for (const wait of pass.waits.splice(0)) wait.reject(error);
      return false;
    }
    const byTask = new Map<string, Wait[]>();
    for (const wait of pass.waits) byTask.set(wait.taskId, [...(byTask.get(wait.taskId) ?? []), wait]);
    for (const { partition, messages } of reads)
      for (const message of messages)
        for (const wait of byTask.get(String(message.key)) ?? []) {
          try {
            wait.see(partition, message);
          } catch (error) {
            wait.reject(error);
            pass.waits = pass.waits.filter((other) => other !== wait);
          }
        }
    const behind = reads.filter((read) => !read.atEnd).map((read) => read.partition);
    for (const { partition, atEnd } of reads) if (atEnd) pass.scanned.add(partition);
    // An end counts only at the end of its partition, because a retry may follow it.
    if (pass.scanned.size >= reads.length)
      pass.waits = pass.waits.filter((wait) => behind.some((p) => wait.latest.has(p)) || !this.decide(wait));
    return !behind.length;
  }

  /** Returns whether the wait leaves its pass. */
  private decide(wait: Wait): boolean {
    const latest = [...wait.latest.values()].sort((a, b) => Date.parse(a.time) - Date.parse(b.time)).at(-1);
    if (latest && ENDS.includes(latest.type)) {
      wait.resolve(latest);
      return true;
    }
    if (latest || !wait.duplicate || !wait.requestId) return false;
    wait.requestId = undefined;
    wait.start = new Map(); // it may have ended long ago
    this.added.push(wait);
    return true;
  }
}
