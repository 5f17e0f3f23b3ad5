// One loop that reads the results topic for all waits of a client.
// Every partition is read, because adding partitions moves a task's later events.
import { setTimeout as delay } from "node:timers/promises";
import { type Offsets, POLL_MS, type TopicReader } from "../kafka/reader.js";
import type { Wait } from "./wait.js";

const MAX_PASSES = 4;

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

  /** `onJoined` takes over a wait whose submission proved to be a duplicate. The task may have ended long ago. */
  constructor(
    private readonly reader: TopicReader,
    private readonly onJoined: (wait: Wait) => void,
  ) {}

  add(wait: Wait): void {
    this.added.push(wait);
    if (this.running) return;
    this.running = true;
    setImmediate(() => void this.run());
  }

  /** New waits get a pass of their own, so that a search from the beginning does not delay the others. */
  private async run(): Promise<void> {
    let passes: Pass[] = [];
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
      for (const pass of passes) pass.waits = pass.waits.filter((wait) => !wait.done);
      passes = passes.filter((pass) => pass.waits.length);
      if (idle && passes.length) await delay(POLL_MS);
    }
    this.running = false;
  }

  /** Returns whether the pass has reached the end of the topic. */
  private async advance(pass: Pass): Promise<boolean> {
    let reads;
    try {
      reads = await this.reader.read(pass.cursor);
    } catch (error) {
      await this.reader.outlast(error).catch(() => pass.waits.forEach((wait) => wait.reject(error)));
      return false;
    }
    const messages = reads.flatMap((read) => read.messages);
    const byTask = new Map<string, Wait[]>(messages.map((message) => [message.key, []]));
    for (const wait of pass.waits) byTask.get(wait.taskId)?.push(wait);
    for (const message of messages)
      for (const wait of byTask.get(message.key)!) {
        try {
          wait.see(message);
        } catch (error) {
          wait.reject(error);
        }
      }
    const behind = reads.filter((read) => !read.atEnd).map((read) => read.partition);
    for (const { partition, atEnd } of reads) if (atEnd) pass.scanned.add(partition);
    if (pass.scanned.size < reads.length) return false;
    pass.waits = pass.waits.filter((wait) => {
      // An end counts only at the end of its partition, because a retry may follow it.
      const joined = !wait.done && !behind.some((partition) => wait.partitions.has(partition)) && wait.decide();
      if (joined) this.onJoined(wait);
      else wait.expire();
      return !joined;
    });
    return !behind.length;
  }
}
