// What a run has recorded, and what it has yet to commit.
import { stringify } from "./json.js";
import type { AttemptEntry, Batch, DoneEntry, Entry, StartEntry, StepContext } from "./protocol.js";
import { MAX_PAYLOAD_BYTES, sortedJson } from "./values.js";

const MAX_ITEMS = [
  ["events", 100],
  ["intents", 1000],
  ["journal", 2000],
] as const;

/** Returns the entries of an ended run that its retry keeps. */
function inherit(entries: Entry[]): Entry[] {
  const last = entries.at(-1);
  const reset = new Set(last?.type === "reset" ? last.names : []);
  const kept = entries
    .filter((entry) => entry.type === "start" || entry.type === "done")
    .filter((entry) => !reset.has(entry.name));
  const done = new Set(kept.filter((entry) => entry.type === "done").map((entry) => entry.name));
  // An unfinished call may change its request. The database refuses that if the call had an effect.
  return kept.map((entry) => (done.has(entry.name) ? entry : { ...entry, digest: null }));
}

export class Journal {
  /** Recorded starts that the function has not reached. */
  readonly starts = new Map<string, StartEntry>();
  /** Recorded results that it has not been given. */
  readonly results: DoneEntry[] = [];
  readonly failed = new Set<string>();
  readonly attempts = new Map<string, AttemptEntry>();
  /** The parts of each item are committed together. */
  unsaved: Batch[] = [];
  private revision: number;
  /** Since that revision. */
  private written: Entry[] = [];

  constructor(context: StepContext) {
    this.revision = context.revision;
    let entries: Entry[] = [];
    context.journal?.forEach((row, i, rows) => {
      entries.push(...row.entries);
      if (row.run_id !== context.run_id && row.run_id !== rows[i + 1]?.run_id) entries = inherit(entries);
    });
    this.load(entries);
  }

  get replaying(): boolean {
    return this.results.length > 0 || this.starts.size > 0;
  }

  private load(entries: Entry[]): void {
    for (const entry of entries) {
      if (entry.type === "start") this.starts.set(entry.name, entry);
      if (entry.type === "attempt") this.attempts.set(entry.name, entry);
      if (entry.type === "done") this.results.push(entry);
      if (entry.type === "done" && entry.error) this.failed.add(entry.name);
    }
  }

  /** Loads what other processes have recorded. Returns false if our own entries were not committed. */
  catchUp(context: StepContext): boolean {
    const rows = (context.journal ?? []).filter((row) => row.run_id === context.run_id && row.revision > this.revision);
    const entries = rows.flatMap((row) => row.entries);
    const ours = entries.splice(0, this.written.length);
    if (this.unsaved.length || context.revision <= this.revision || sortedJson(ours) !== sortedJson(this.written))
      return false;
    this.load(entries);
    this.revision = context.revision;
    this.written = [];
    return true;
  }

  add(entry: Entry, along: Batch = {}): void {
    this.unsaved.push({ journal: [entry], ...along });
  }

  /** Removes and returns as much unsaved work as one commit accepts. */
  take(): Batch {
    const batch: Record<string, unknown[]> = { consume: [] };
    let size = 0;
    let taken = 0;
    for (const item of this.unsaved) {
      size += Buffer.byteLength(stringify(item));
      if (taken && (size > MAX_PAYLOAD_BYTES || MAX_ITEMS.some(([field, limit]) => batch[field]?.length === limit)))
        break;
      for (const [field, values] of Object.entries(item)) (batch[field] ??= []).push(...values);
      this.written.push(...(item.journal ?? []));
      taken++;
    }
    this.unsaved.splice(0, taken);
    return batch;
  }
}
