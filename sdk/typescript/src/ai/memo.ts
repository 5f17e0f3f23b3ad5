// Records a call of a function that the AI SDK makes in the task function, so that a replay does not make it again.
//
// Unlike a step, a memo need not be reached again, so a later build may drop the function.
import { transcripts } from "../chat/transcript.js";
import { Fail, warn } from "../errors.js";
import type { Run } from "../run/replay.js";
import { scope } from "../run/scope.js";
import { isObject, MAX_PAYLOAD_BYTES } from "../values/values.js";
import { storable } from "./arguments.js";
import { watch } from "./changes.js";
import { fromJson } from "./response.js";
import { abort, lastModelStep, misuse } from "./task.js";

/** Either function returns undefined to have the call made again. */
export interface Codec<T> {
  dump(result: T): object | undefined;
  load(record: Record<string, unknown>): { result: T } | undefined;
}

/** A callback, unlike a schema, is expected to have side effects. `option` is its name in `pure`, if it has one. */
export interface Callback {
  option: string;
  isPure: boolean;
  shared: unknown;
}

const ERRORS: Record<string, new (message: string) => Error> = { Error, TypeError, RangeError, SyntaxError, ReferenceError, Fail };
const counts = new WeakMap<Run, Map<string, number>>();
const queues = new WeakMap<Run, Call[]>();

/** Calls return in the order in which they began, as they do on replay. Parallel steps are numbered by that order. */
class Call {
  private readonly queue: Call[];
  private resume?: () => void;

  constructor(
    run: Run,
    private readonly onAction: () => void,
  ) {
    queues.set(run, (this.queue = queues.get(run) ?? []));
    this.queue.push(this);
  }

  noteAction(): void {
    this.onAction();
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

/** Throws for an error that cannot be rebuilt. The cause and the stack are left out. */
function dumpError(error: unknown): object {
  const { constructor, message } = Object(error);
  if (ERRORS[constructor.name] !== constructor) throw error;
  return { type: constructor.name, message, fields: storable("the error", { ...Object(error) }) };
}

function loadError({ type, message, fields }: Record<string, unknown>): Error {
  return Object.assign(new ERRORS[String(type)]!(String(message)), fromJson<object>(fields));
}

function save(run: Run, step: string, key: string, fields: object | undefined): void {
  if (!fields || run.closed || run.hasEnded) return;
  // Masks hide the field $agent as a whole.
  const isPrivate = Object.entries(fields).some(([field, value]) => typeof value === "object" || field === "rejected");
  const value = JSON.stringify(isPrivate ? { $agent: fields } : fields);
  if (Buffer.byteLength(value) > MAX_PAYLOAD_BYTES) throw new RangeError("the record is too large");
  run.journal.add({ type: "memo", name: step, key, value });
}

/**
 * `subject` tells apart the calls of parallel tools and agents, whose order may differ on replay. A replay must repeat a
 * call that starts durable work or changes `shared`, so such a callback is refused unless it is pure.
 */
export async function memoized<T>(name: string, subject: string, work: () => T | Promise<T>, codec: Codec<T>, callback?: Callback): Promise<T> {
  const store = scope.getStore();
  if (!store?.run) return work();
  const { run } = store;
  const [key, step, inChat] = [keyOf(run, name, subject), lastModelStep(run)?.name ?? "$memo", transcripts.has(run)];
  // A chat goes on after an error. Another task may be retried, and must then be able to succeed.
  const attempt = inChat ? "chat" : `${run.context.run_id}/${run.journal.resets}`;
  const stored = JSON.parse(run.journal.memos.get(key) ?? "null");
  const record = stored?.$agent ?? stored;
  if (record?.refused) return abort({ run }, misuse(record.refused));
  if (record?.attempt === attempt) throw loadError(record.threw);
  const found = isObject(record) && !record.threw && codec.load(record);
  if (found) return found.result;

  let reason = "";
  const isStrict = (inChat || !run.journal.replaying) && callback?.isPure === false;
  const advice = `; move any side effect to a step or tool${callback?.option ? `, and declare pure: ["${callback.option}"]` : " outside it"}`;
  const problem = () => `a replay would call ${name} again, because ${reason}${advice}`;
  for (const outer of store.memos ?? []) (outer as Call).leave();
  const call = new Call(run, () => {
    reason = "it uses ctx or the turn";
    if (isStrict && !inChat) run.awaitOtherCode(problem());
    if (isStrict) throw misuse(problem());
  });
  const hasChanged = watch(callback?.shared);
  const [outcome] = await Promise.allSettled([scope.run({ ...store, memos: [...(store.memos ?? []), call] }, async () => work())]);
  const threw = outcome.status === "rejected";
  if (hasChanged()) reason = "it changes the agent's context";
  try {
    if (!reason && stored?.threw !== true) save(run, step, key, threw ? { threw: dumpError(outcome.reason), attempt } : codec.dump(outcome.value));
  } catch {
    reason = `its ${threw ? "error" : "result"} cannot be stored`;
  }
  if (reason && isStrict && !inChat) run.awaitOtherCode(problem());
  else if (reason && isStrict) save(run, step, key, { refused: problem() });
  else if (reason && threw && inChat && !stored) save(run, step, key, { threw: true }); // only the function can make that error
  await call.finish();
  if (reason && isStrict) return abort({ run }, Object.assign(misuse(problem()), threw && { cause: outcome.reason }));
  if (reason && !callback?.isPure && !run.closed) warn(problem());
  if (threw) throw outcome.reason;
  if (stored?.threw === true) throw new Error(`${name} threw an error before this replay`);
  return outcome.value;
}
