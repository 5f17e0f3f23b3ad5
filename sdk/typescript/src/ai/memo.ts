// Records a call of a function that the AI SDK makes in the task function, so that a replay does not make it again.
//
// Unlike a step, a memo need not be reached again, so a later build may drop the function.
import { inspect } from "node:util";
import { transcripts } from "../chat/transcript.js";
import { warn } from "../errors.js";
import type { Run } from "../replay.js";
import { scope } from "../scope.js";
import { isObject, MAX_PAYLOAD_BYTES } from "../values.js";
import { lastModelStep } from "./task.js";

/** Either function returns undefined to have the call made again. */
export interface Codec<T> {
  dump(result: T): object | undefined;
  load(record: Record<string, unknown>): { result: T } | undefined;
}

const MAX_BYTES = MAX_PAYLOAD_BYTES / 2; // the text is escaped once more
const counts = new WeakMap<Run, Map<string, number>>();
const queues = new WeakMap<Run, Call[]>();

/** Calls return in the order in which they began, as they do on replay. Parallel steps are numbered by that order. */
class Call {
  usedContext = false;
  private readonly queue: Call[];
  private resume?: () => void;

  constructor(run: Run) {
    queues.set(run, (this.queue = queues.get(run) ?? []));
    this.queue.push(this);
  }

  noteAction(): void {
    this.usedContext = true;
    this.leave();
  }

  async finish(): Promise<void> {
    if (this.queue.indexOf(this) > 0) await new Promise<void>((resolve) => (this.resume = resolve));
    this.leave();
  }

  leave(): void {
    if (this.queue.includes(this)) this.queue.splice(this.queue.indexOf(this), 1);
    this.resume?.();
    this.queue[0]?.resume?.();
  }
}

function keyOf(run: Run, name: string, subject: string): string {
  const base = `${name}:${JSON.stringify(subject.slice(0, 100))}`;
  const seen = counts.get(run) ?? new Map<string, number>();
  counts.set(run, seen.set(base, (seen.get(base) ?? 0) + 1));
  return `${base}#${seen.get(base)}`;
}

/**
 * `subject` tells apart the calls of parallel tools and agents, whose order may differ on replay. The task depends on a
 * call that starts durable work or changes `shared`, so a replay repeats such a call.
 */
export async function memoized<T>(name: string, subject: string, work: () => T | Promise<T>, codec: Codec<T>, shared?: unknown): Promise<T> {
  const store = scope.getStore();
  if (!store?.run) return work();
  const { run } = store;
  const [key, step] = [keyOf(run, name, subject), lastModelStep(run)?.name ?? "$memo"];
  const stored = JSON.parse(run.journal.memos.get(key) ?? "null");
  const record: unknown = stored?.$agent ?? stored;
  const found = isObject(record) && !record.threw && codec.load(record);
  if (found) return found.result;

  const snapshot = () => inspect(shared, { depth: 4, maxArrayLength: null });
  for (const outer of store.memos ?? []) (outer as Call).leave();
  const [before, call] = [snapshot(), new Call(run)];
  const save = (fields: object | undefined) => {
    if (!fields || run.closed || run.hasEnded) return;
    // Masks hide the field $agent as a whole.
    const isPrivate = Object.entries(fields).some(([field, value]) => typeof value === "object" || field === "rejected");
    const value = JSON.stringify(isPrivate ? { $agent: fields } : fields);
    if (Buffer.byteLength(value) > MAX_BYTES) return warn(`a replay will call ${name} again, because its result exceeds ${MAX_BYTES} bytes`);
    run.journal.add({ type: "memo", name: step, key, value });
  };
  try {
    const result = await scope.run({ ...store, memos: [...(store.memos ?? []), call] }, work);
    if (stored?.threw) throw new Error(`${name} threw an error before this replay`);
    if (call.usedContext) return result;
    if (snapshot() === before) save(codec.dump(result));
    else warn(`a replay will call ${name} again, because it has changed the agent's context`);
    return result;
  } catch (error) {
    // A chat goes on after the failure, so a replay must fail too. Another task is retried instead.
    if (transcripts.has(run) && !stored?.threw) save({ threw: true });
    throw error;
  } finally {
    await call.finish();
  }
}
