// The application's functions that the AI SDK calls in the task function. Each is recorded, or else named.
//
// A call is recorded as a memo. Unlike a step it need not be reached again, so a later build may drop the function.
import { inspect } from "node:util";
import { transcripts } from "../chat/transcript.js";
import { warn } from "../errors.js";
import type { Run } from "../replay.js";
import { scope } from "../scope.js";
import { isObject } from "../values.js";
import { fromJson, toJson } from "./response.js";
import { lastModelStep, misuse } from "./task.js";

type Fields = Record<string, unknown>;
type Callback = (...args: never[]) => unknown;

const OBSERVER = /^(experimental_)?on[A-Z]/;
const DECISION = /^(needsApproval|toolApproval|stopWhen|(experimental_)?repairToolCall)$/;
/** Their results are models, streams, or copies of what is recorded already. */
const UNRECORDED = /^(prepareCall|prepareStep|toModelOutput|description|experimental_(transform|refineToolInput))$/;
const MAX_BYTES = 200_000;
const wrappers = new WeakSet<object>();
const counts = new WeakMap<Run, Map<string, number>>();
const queues = new WeakMap<Run, Call[]>();
const warned = new Set<string>();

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

/** Tells apart the calls of parallel tools and agents, whose order may differ on replay. */
function keyOf(run: Run, name: string, event: Fields): string {
  const step = Array.isArray(event.steps) ? event.steps.at(-1) : event;
  const subject = event.toolCallId ?? (event.toolCall as Fields | undefined)?.toolCallId ?? step?.response?.id ?? "";
  const base = `${name}:${JSON.stringify(String(subject).slice(0, 100))}`;
  const seen = counts.get(run) ?? new Map<string, number>();
  counts.set(run, seen.set(base, (seen.get(base) ?? 0) + 1));
  return `${base}#${seen.get(base)}`;
}

function memoized(name: string, callback: Callback, isObserver: boolean): Callback {
  async function wrapper(this: unknown, ...args: never[]): Promise<unknown> {
    const store = scope.getStore();
    if (!store?.run) return callback.apply(this, args);
    const { run } = store;
    const event: Fields = Object(args.at(-1));
    const [key, step] = [keyOf(run, name, event), lastModelStep(run)?.name ?? "$memo"];
    const found = JSON.parse(run.journal.memos.get(key) ?? "null");
    if (isObject(found) && found.$agent !== "[masked]") return fromJson(found.$agent ?? found.value);

    const shared = () => inspect([event.runtimeContext, event.toolsContext, event.context], { depth: 4, maxArrayLength: null });
    for (const outer of store.memos ?? []) (outer as Call).leave();
    const [before, call] = [shared(), new Call(run)];
    const save = (result?: unknown) => {
      // The task depends on a call that has started durable work or changed the context, so a replay must repeat it.
      if (call.usedContext || shared() !== before || run.closed || run.hasEnded) return;
      const value = JSON.stringify(isObject(result) ? { $agent: toJson(result) } : { value: result });
      if (Buffer.byteLength(value) > MAX_BYTES) return warn(`the result of ${name} is too large to record`);
      run.journal.add({ type: "memo", name: step, key, value });
    };
    try {
      const result = await scope.run({ ...store, memos: [...(store.memos ?? []), call] }, () => callback.apply(this, args));
      const asksForRetry = isObject(result) && result.retry === true; // the only result of an observer that counts
      save(!isObserver ? result : asksForRetry ? { retry: true } : undefined);
      return result;
    } catch (error) {
      if (isObserver) save();
      throw error;
    } finally {
      await call.finish();
    }
  }
  wrappers.add(wrapper);
  return wrapper;
}

/**
 * Returns a callback, such as an `onFinish` for one call, that a replay does not call again. It must not change
 * variables of the task function. durable() does this to the callbacks that it is given.
 */
export function recorded<Event>(name: string, callback: (event: Event) => unknown): (event: Event) => Promise<void> {
  return memoized(name, callback, true) as (event: Event) => Promise<void>;
}

/** Returns a copy of settings or of a tool whose callbacks and decisions are recorded. */
export function withRecorded<T extends object>(owner: string, fields: T): T {
  const wrap = (name: string, value: unknown, isObserver: boolean): unknown => {
    if (typeof value === "function") return wrappers.has(value) ? value : memoized(name, value as Callback, isObserver);
    if (Array.isArray(value)) return value.map((item, i) => wrap(`${name}.${i}`, item, isObserver));
    if (!isObject(value)) return value;
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, wrap(`${name}.${key}`, item, isObserver)]));
  };
  const chosen = Object.entries(fields).filter(([key]) => OBSERVER.test(key) || DECISION.test(key));
  return { ...fields, ...Object.fromEntries(chosen.map(([key, value]) => [key, wrap(`${owner}:${key}`, value, OBSERVER.test(key))])) };
}

/** Returns the names of the functions among settings, a tool or the options of one call that a replay calls again. */
export function unrecorded(fields: object): string[] {
  const repeats = ([key, value]: [string, unknown]) => {
    if (/telemetry$/.test(key)) return isObject(value) && value.isEnabled !== false && value.integrations != null;
    if (OBSERVER.test(key)) return typeof value === "function" && !wrappers.has(value);
    return UNRECORDED.test(key) && Boolean(value) && typeof value !== "string";
  };
  return Object.entries(fields).filter(repeats).map(([key]) => key);
}

/** Throws in a chat. Elsewhere it warns once, because release 0.3.0 accepted such functions. */
export function checkPure(agent: string, found: string[], pure: readonly string[] = []): void {
  const names = [...new Set(found)].filter((name) => !pure.includes(name));
  const run = scope.getStore()?.run;
  if (!run || !names.length) return;
  const detail =
    `agent ${agent} calls ${names.join(", ")} again on every replay; wrap a callback in recorded(), or move any side` +
    ` effect to a step or tool and declare pure: ${JSON.stringify(names)}`;
  if (transcripts.has(run)) throw misuse(detail);
  if (!warned.has(detail)) warn(detail);
  warned.add(detail);
}
