// The test runner's model of how the pod rewinds a journal for a retry (schemas/messages/journal.c).
import type { JournalRow } from "./protocol.js";

type Entry = { type: string; name?: string; kind?: string; error?: unknown; names?: string[] };

/** Returns the entries that a retry of the last run keeps. */
function inherited(journal: JournalRow[]): Entry[] {
  let kept: Entry[] = [];
  for (const runId of new Set(journal.map((row) => row.run_id))) {
    const entries: Entry[] = journal.filter((row) => row.run_id === runId).flatMap((row) => row.entries);
    const reset = new Set(entries.at(-1)?.names);
    kept = [...kept, ...entries].filter((e) => ["start", "done", "lost", "fired"].includes(e.type) && !reset.has(e.name!));
  }
  return kept;
}

export function recordedNames(journal: JournalRow[]): Set<string> {
  return new Set(journal.flatMap((row) => row.entries).flatMap((entry: Entry) => entry.name ?? []));
}

/**
 * Returns the reset entry that forgets the earliest of `steps` and every action that began later.
 * If the run was `interrupted`, it also forgets the failures after which the function began nothing.
 */
export function rewind(journal: JournalRow[], steps: string[], interrupted: boolean): { type: "reset"; names: string[] } {
  const entries = inherited(journal);
  const first = entries.findIndex(({ name }) => steps.includes(name!));
  const kept = new Set(entries.slice(0, first < 0 ? undefined : first).map(({ name }) => name));
  for (const entry of interrupted ? entries.reverse() : []) {
    if (entry.type !== "done" || (entry.kind === "step" && entry.error === undefined)) break;
    if (entry.error !== undefined) kept.delete(entry.name);
  }
  return { type: "reset", names: [...recordedNames(journal)].filter((name) => !kept.has(name)) };
}
