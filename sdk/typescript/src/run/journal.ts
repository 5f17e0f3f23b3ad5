// What a run has recorded, and what it has yet to commit.
import { inStoredOrder, stringify } from "../values/json.js";
import type { AttemptEntry, Batch, DoneEntry, Entry, MarkEntry, StartEntry, StepContext } from "../worker/protocol.js";
import { PUBLISH } from "./publish.js";
import { sortedJson } from "../values/values.js";

export const PATCH = "$patch:";
const FORMAT = 3;
const MAX_ITEMS = [
  ["events", 100],
  ["publish", 100],
  ["intents", 1000],
  ["undos", 1000],
  ["journal", 2000],
] as const;
/** Leaves room for encryption under the default of max_body_bytes. */
export const MAX_BATCH_BYTES = 500_000;

/** An entry with its place in the journal. `inherited` entries come from a run that this one retries. */
export type Loaded<T> = T & { index: number; inherited?: boolean; finished?: boolean };

export const sizeOf = (value: unknown): number => Buffer.byteLength(stringify(value));

/** Returns the entries of an ended run that its retry keeps. */
function inherit(entries: Entry[]): Entry[] {
  const last = entries.at(-1);
  const reset = new Set(last?.type === "reset" ? last.names : []);
  const kept = entries
    .filter((e) => e.type === "start" || e.type === "done" || e.type === "lost" || e.type === "fired" || e.type === "memo")
    .filter((entry) => !reset.has(entry.name));
  const done = new Set(kept.filter((entry) => entry.type === "done").map((entry) => entry.name));
  const defaults = entries.filter(({ type }) => type === "defaults");
  return [...defaults, ...kept.map((entry) => ({ ...entry, inherited: true, finished: done.has(entry.name) }))];
}

export class Journal {
  /** Recorded starts that the function has not reached. */
  readonly starts = new Map<string, Loaded<StartEntry>>();
  /** The same for ctx.patched(), whose call may have been removed. */
  readonly patches = new Map<string, Loaded<StartEntry>>();
  /** A retry need not reach these starts. */
  readonly inheritedUndos = new Map<string, Loaded<StartEntry>>();
  /** Recorded results that it has not been given. */
  readonly results: Loaded<DoneEntry | MarkEntry>[] = [];
  readonly failed = new Set<string>();
  readonly attempts = new Map<string, AttemptEntry>();
  /** Races whose losing branches were stopped at once. */
  readonly lost = new Set<string>();
  /** Event waits that the pod has been told about in this run. */
  readonly listening = new Set<string>();
  /** The deadlines of foreign timers. */
  readonly timers = new Map<string, number>();
  readonly memos = new Map<string, string>();
  /** Generated defaults, by the digest of their input. */
  readonly defaults = new Map<string, string>();
  /** How often the function has failed in this run. */
  resets = 0;
  /** The parts of each item are committed together. */
  unsaved: Batch[] = [];
  /** Digests of what earlier runs published, also after the point from which this retry starts. */
  private readonly published = new Map<unknown, number>();
  /** Unsaved. */
  private checkpoint?: Batch["checkpoint"];
  private loaded = 0;
  /** Of the first entry. Release 0.2.0 wrote none. */
  private format?: number;
  private revision: number;
  /** Since that revision. */
  private written: Entry[] = [];

  constructor(context: StepContext) {
    this.revision = context.revision;
    const first = context.journal?.find((row) => row.entries.length)?.entries[0];
    if (first) this.format = first.format ?? 1;
    let entries: Entry[] = [];
    context.journal?.forEach((row, i, rows) => {
      entries.push(...row.entries);
      for (const entry of row.run_id === context.run_id ? [] : row.entries)
        if (entry.type === "start" && entry.name.startsWith(PUBLISH))
          this.published.set(entry.value, (this.published.get(entry.value) ?? 0) + 1);
      if (row.run_id !== context.run_id && row.run_id !== rows[i + 1]?.run_id) entries = inherit(entries);
    });
    this.load(entries);
  }

  get replaying(): boolean {
    return this.results.length > 0 || this.starts.size > 0;
  }

  /** False if a release before 0.11.0 began the run. */
  get checksUnusedWork(): boolean {
    return (this.format ?? FORMAT) >= FORMAT;
  }

  /** Gives a value from the pod the same key order with and without encryption. Older runs keep the order they saw. */
  ordered(value: unknown): unknown {
    return this.format === 1 ? value : inStoredOrder(value);
  }

  private load(entries: Entry[]): void {
    const unfollowed: StartEntry[] = [];
    for (const stored of entries) {
      const entry: Loaded<Entry> = { ...stored, index: ++this.loaded };
      if (entry.type === "start" && entry.name.startsWith(PATCH)) {
        this.patches.set(entry.name, entry);
        unfollowed.push(entry);
        continue;
      }
      if (entry.type === "start" || entry.type === "done" || entry.type === "attempt")
        for (const patch of unfollowed.splice(0)) patch.next ??= entry.name;
      if (entry.type === "start" && entry.kind === "undo" && entry.inherited) this.inheritedUndos.set(entry.name, entry);
      else if (entry.type === "start") this.starts.set(entry.name, entry);
      else if (entry.type === "attempt") this.attempts.set(entry.name, entry);
      else if (entry.type === "listen") this.listening.add(entry.name);
      else if (entry.type === "memo") this.memos.set(entry.key, entry.value);
      else if (entry.type === "defaults") this.defaults.set(entry.digest, entry.defaults);
      else if (entry.type === "reset") this.resets = entry.count ?? this.resets + 1; // the pod deletes old ones
      else if (entry.type === "timer") this.timers.set(entry.name, entry.until);
      else if (entry.type === "lost" && !entry.late) this.lost.add(entry.name);
      else if (entry.type === "done" || entry.type === "lost" || entry.type === "fired") this.results.push(entry);
      if (entry.type === "done" && entry.error) this.failed.add(entry.name);
    }
  }

  /** Loads what other processes have recorded. Returns false if our own entries were not committed. */
  catchUp(context: StepContext): boolean {
    // With equal epochs, the lease never ended.
    if (context.since_epoch !== context.epoch) {
      const rows = (context.journal ?? []).filter((row) => row.run_id === context.run_id);
      const others = rows.filter((row) => row.revision > this.revision).flatMap((row) => row.entries);
      const ours = others.splice(0, this.written.length);
      if (context.revision <= this.revision || sortedJson(ours) !== sortedJson(this.written)) return false;
      if (others.length && this.unsaved.length) return false;
      this.load(others);
    }
    this.revision = context.revision;
    this.written = [];
    return true;
  }

  add(entry: Entry, along: Batch = {}): void {
    this.unsaved.push({ journal: [entry], ...along });
  }

  setState(value: unknown): void {
    if (!this.checkpoint) this.unsaved.push({});
    this.checkpoint = { $state: value };
  }

  discard(): void {
    this.unsaved = [];
    this.checkpoint = undefined;
  }

  /** Returns whether an earlier run published this message. Each such message answers one call. */
  publishedEarlier(digest: string): boolean {
    const count = this.published.get(digest) ?? 0;
    if (count > 0) this.published.set(digest, count - 1);
    return count > 0;
  }

  /** Removes and returns as much unsaved work as one commit accepts. */
  take(): Batch {
    const batch: Record<string, unknown[]> = { consume: [] };
    let bytes = 0;
    let taken = 0;
    for (const item of this.unsaved) {
      const size = sizeOf(item);
      const full = MAX_ITEMS.some(([field, limit]) => batch[field]?.length === limit);
      if (taken && (full || bytes + size > MAX_BATCH_BYTES)) break;
      if (item.journal && !this.format) this.format = item.journal[0]!.format = FORMAT;
      for (const [field, values] of Object.entries(item)) (batch[field] ??= []).push(...values);
      this.written.push(...(item.journal ?? []));
      bytes += size;
      taken++;
    }
    this.unsaved.splice(0, taken);
    // A state must not precede the results that led to it.
    const { checkpoint } = this;
    if (!checkpoint || this.unsaved.length) return batch;
    this.checkpoint = undefined;
    return { ...batch, checkpoint };
  }
}
