// One loop that reads the results topic for all waits of a client.
// Every partition is read, because adding partitions moves a task's later events.
import { type Offsets, POLL_MS, type TopicReader } from "../kafka/reader.js";
import { Pass } from "./pass.js";
import type { Wait } from "./wait.js";

const MAX_PASSES = 4;
const IDLE_MS = 10_000;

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
  private passes: Pass[] = [];
  private running = false;
  private wake?: () => void;
  private idleTimer?: NodeJS.Timeout;

  /** `onJoined` takes over a wait whose submission proved to be a duplicate. The task may have ended long ago. */
  constructor(
    private readonly reader: TopicReader,
    private readonly onJoined: (wait: Wait) => void,
  ) {}

  add(wait: Wait): void {
    this.added.push(wait);
    this.wake?.();
    if (this.running) return;
    clearTimeout(this.idleTimer);
    this.running = true;
    setImmediate(() => void this.run());
  }

  private async run(): Promise<void> {
    const active = () => this.passes.filter((pass) => pass.waits.size);
    while (this.added.length || active().length) {
      this.admit();
      await Promise.all(active().map((pass) => pass.advance(this.reader)));
      this.merge();
      if (!this.added.length && active().length && active().every((pass) => pass.atEnd)) await this.pause();
    }
    this.running = false;
    this.idleTimer = setTimeout(() => (this.passes = []), IDLE_MS).unref();
  }

  /**
   * A wait joins a pass that has caught up, if its recent records reach back far enough.
   * The others get a pass of their own, so that a search from the beginning delays no earlier wait.
   */
  private admit(): void {
    const older: Wait[] = [];
    for (const wait of this.added) {
      const pass = this.passes.find(({ caughtUp, recent }) => caughtUp && recent.covers(wait.start));
      if (pass) pass.add(wait);
      else older.push(wait);
    }
    this.added = older;
    if (!older.length) return;
    this.passes = this.passes.filter((pass) => pass.waits.size);
    if (this.passes.length >= MAX_PASSES) return;
    const pass = new Pass(earliest(older.map((wait) => wait.start)), this.onJoined);
    for (const wait of older) pass.add(wait);
    this.passes.push(pass);
    this.added = [];
  }

  /** Of the passes at the end of the topic, keeps the one that remembers most. It also stays a while without waits. */
  private merge(): void {
    const current = this.passes.filter((pass) => pass.atEnd && performance.now() - pass.readAt < IDLE_MS);
    let kept: Pass | undefined = current[0];
    for (const pass of current) if (pass.recent.covers(kept!.recent.floor)) kept = pass;
    for (const pass of current) if (pass !== kept && kept!.recent.covers(pass.cursor)) pass.moveWaits(kept!);
    kept ??= this.passes.find((pass) => pass.caughtUp && performance.now() - pass.readAt < IDLE_MS);
    this.passes = this.passes.filter((pass) => pass.waits.size || pass === kept);
  }

  /** Ends early for a new wait. */
  private async pause(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, POLL_MS);
    this.wake = resolve;
    await promise;
    clearTimeout(timer);
  }
}
