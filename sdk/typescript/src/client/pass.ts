// Waits that read the results topic together.
import type { Message, Offsets, TopicReader } from "../kafka/reader.js";
import { Recent } from "./recent.js";
import { isTakeover, type Wait } from "./wait.js";

export class Pass {
  readonly recent: Recent;
  readonly waits = new Set<Wait>();
  /** Whether it has ever reached the end of every partition, and whether its last read did. */
  caughtUp = false;
  atEnd = false;
  /** The performance.now() of its last read. */
  readAt = performance.now();
  private readonly byTask = new Map<string, Set<Wait>>();
  /** The waits that have yet to be decided on the events that they have seen. */
  private readonly changed = new Set<Wait>();
  /** The partitions whose end it has reached since it was last without waits. */
  private readonly scanned = new Set<number>();

  constructor(
    readonly cursor: Offsets,
    private readonly onJoined: (wait: Wait) => void,
  ) {
    this.recent = new Recent(cursor);
  }

  /** The recent records must cover the wait's start. It is decided only after another read. */
  add(wait: Wait): void {
    if (!this.waits.size) this.scanned.clear();
    this.waits.add(wait);
    this.changed.add(wait);
    this.byTask.set(wait.taskId, (this.byTask.get(wait.taskId) ?? new Set()).add(wait));
    for (const message of this.recent.of("").filter(isTakeover)) this.show(wait, message);
    for (const message of this.recent.of(wait.taskId)) this.show(wait, message);
  }

  /** The recent records of `other` must cover this pass's cursor. */
  moveWaits(other: Pass): void {
    for (const wait of this.waits) {
      for (const [partition, offset] of this.cursor)
        if (offset > (wait.start.get(partition) ?? 0n)) wait.start.set(partition, offset);
      this.remove(wait);
      other.add(wait);
    }
  }

  private remove(wait: Wait): void {
    this.waits.delete(wait);
    this.changed.delete(wait);
    const ofTask = this.byTask.get(wait.taskId)!;
    ofTask.delete(wait);
    if (!ofTask.size) this.byTask.delete(wait.taskId);
  }

  private show(wait: Wait, message: Message): void {
    this.changed.add(wait);
    try {
      wait.see(message);
    } catch (error) {
      wait.reject(error);
    }
  }

  async advance(reader: TopicReader): Promise<void> {
    this.atEnd = false;
    const reads = await reader.read(this.cursor).catch(async (error) => {
      await reader.outlast(error).catch(() => this.waits.forEach((wait) => wait.reject(error)));
    });
    if (reads) {
      this.readAt = performance.now();
      for (const message of reads.flatMap((read) => read.messages)) {
        this.recent.add(message);
        const concerned = isTakeover(message) ? this.waits : this.byTask.get(message.key);
        for (const wait of concerned ?? []) this.show(wait, message);
      }
      for (const { partition, atEnd } of reads) if (atEnd) this.scanned.add(partition);
      if (this.scanned.size >= reads.length) this.decide(reads.filter((r) => !r.atEnd).map((r) => r.partition));
    }
    for (const wait of this.waits) if (wait.done) this.remove(wait);
  }

  private decide(behind: number[]): void {
    this.caughtUp = true;
    this.atEnd = !behind.length;
    for (const wait of this.waits) {
      if (wait.done || (!this.changed.has(wait) && wait.dueAt > this.readAt)) continue;
      // An end counts only at the end of its partition, because a retry may follow it.
      const hasSeenAll = !behind.some((partition) => wait.partitions.has(partition));
      if (hasSeenAll) this.changed.delete(wait);
      if (hasSeenAll && wait.decide()) {
        this.remove(wait);
        this.onJoined(wait);
      } else {
        wait.expire();
      }
    }
  }
}
