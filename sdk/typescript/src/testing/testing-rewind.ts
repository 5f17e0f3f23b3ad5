// The test runner's model of how the pod rewinds a journal for a retry (schemas/messages/journal.c).
import type { JournalRow } from "../worker/protocol.js";
import { storedName } from "../tools/requests.js";

type Entry = { type: string; name?: string; kind?: string; value?: unknown; error?: unknown; names?: string[] };

/** Returns the entries that a retry of the last run keeps, and that run's marks of a response to a failure. */
function inherited(journal: JournalRow[]): Entry[] {
  let kept: Entry[] = [];
  for (const runId of new Set(journal.map((row) => row.run_id))) {
    const entries: Entry[] = journal.filter((row) => row.run_id === runId).flatMap((row) => row.entries);
    const reset = new Set(entries.at(-1)?.names);
    kept = [...kept.filter(({ type }) => type !== "response"), ...entries].filter(
      ({ type, name }) => ["start", "done", "lost", "fired", "response"].includes(type) && !reset.has(name!),
    );
  }
  return kept;
}

export function recordedNames(journal: JournalRow[]): Set<string> {
  return new Set(journal.flatMap((row) => row.entries).flatMap((entry: Entry) => entry.name ?? []));
}

/** Returns the failures after which only notices began, and what began after them. */
function reportedFailures(entries: Entry[], notices: Set<string>): Entry[] {
  let [cut, reported] = [entries.length, false];
  for (const [i, { type, kind, error, name = "" }] of [...entries.entries()].reverse()) {
    if (notices.has(name)) reported ||= type === "start";
    else if (error !== undefined) cut = reported ? i : cut;
    else if (["response", "lost"].includes(type) || kind === "step" || (type === "start" && kind !== "event" && kind !== "value")) break;
  }
  return entries.slice(cut).filter(({ type, error }) => type !== "done" || error !== undefined);
}

/**
 * Returns the reset entry that forgets the earliest of `steps` and every action that began later.
 * If the run was `interrupted`, it also forgets the failures after which the function began nothing.
 */
export function rewind(journal: JournalRow[], steps: string[], notices: Set<string>, interrupted: boolean): { type: "reset"; names: string[] } {
  const entries = inherited(journal);
  const undone = entries.filter(({ kind, name }) => kind === "undo" && steps.includes(name!)).map(({ value }) => value);
  const actions = entries.filter(({ type }) => type !== "response").map(({ name }) => name!);
  const first = actions.findIndex((name) => steps.includes(name) || undone.includes(name));
  const kept = new Set<string | undefined>(actions.slice(0, first < 0 ? undefined : first));
  for (const { kind, name, value } of entries) if (kind === "undo" && kept.has(value as string)) kept.add(name);
  for (const entry of interrupted ? entries.reverse() : []) {
    if (entry.type !== "done" || (entry.kind === "step" && entry.error === undefined)) break;
    if (entry.error !== undefined) kept.delete(entry.name);
  }
  for (const { name } of reportedFailures(lastReplay(journal).entries, notices)) kept.delete(name);
  const repeated = new Set<unknown>(lastReplay(journal).entries.filter((e) => e.type === "done" && !kept.has(e.name)).map((e) => e.name));
  for (const { kind, name, value } of entries) if (kind === "undo" && repeated.has(value)) kept.delete(name);
  return { type: "reset", names: [...recordedNames(journal)].filter((name) => !kept.has(name)) };
}

/**
 * Returns the actions up to the last rollback request that precedes `steps` and is followed by work that stands.
 * `stands` has that fact for each call, child and undo.
 */
export function beforeKeptRollback(journal: JournalRow[], steps: string[], stands: Map<string, boolean>): Set<string> {
  const entries = inherited(journal).filter(({ type }) => type !== "response");
  let [requestEnd, keptEnd, forgotten] = [0, 0, false];
  for (const [i, { type, kind, error, name = "" }] of entries.entries()) {
    const succeeded = type === "done" && error === undefined;
    forgotten ||= steps.includes(name);
    if (succeeded && !forgotten && name.startsWith("holdfast.rollback:")) requestEnd = i + 1;
    else if (kind === "step" ? succeeded && stands.get(storedName(`${name}.undo`)) !== false : stands.get(name)) keptEnd = requestEnd;
  }
  return new Set(entries.slice(0, keptEnd).map(({ name }) => name!));
}

/** Returns the entries that the function last had, the names that a retry keeps, and those with an undo. */
function lastReplay(journal: JournalRow[]): { entries: Entry[]; kept: Set<string | undefined>; undoable: unknown[] } {
  const named = journal.map((row) => ({ ...row, entries: row.entries.filter((entry) => "name" in entry) }));
  const last = named.map((row) => row.entries.length > 0).lastIndexOf(true);
  const entries = last < 0 ? [] : inherited([...journal.slice(0, last), named[last]!]);
  const kept = new Set(inherited(journal).flatMap(({ type, name }) => (type === "response" ? [] : name)));
  const undoable = entries.filter(({ kind }) => kind === "undo").map(({ value }) => value);
  return { entries, kept, undoable };
}

/** Returns a forgotten step that has succeeded, and whose undo `remains` in the ledger. */
export function standingStep(journal: JournalRow[], remains: Map<string, boolean>): string | undefined {
  const { entries, kept, undoable } = lastReplay(journal);
  const steps = entries.filter(({ kind, error, name }) => kind === "step" && error === undefined && !kept.has(name));
  return steps.find(({ name }) => undoable.includes(name) && remains.get(storedName(`${name}.undo`)))?.name;
}

/** Returns a signal that the function has received, and that a retry does not keep. */
export function forgottenSignal(journal: JournalRow[]): string | undefined {
  const kept = new Set(inherited(journal).map(({ name }) => name));
  const done = journal.flatMap((row): Entry[] => row.entries).filter(({ type, error }) => type === "done" && error === undefined);
  return done.find(({ name }) => name!.startsWith("$signal:") && !kept.has(name))?.name!.slice("$signal:".length);
}
