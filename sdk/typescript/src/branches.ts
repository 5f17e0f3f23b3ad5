// Finds the waits that belong to a losing branch of ctx.race().
//
// A branch that is passed as a promise is already running, and promises cannot be cancelled. But V8's asynchronous
// stack traces show which functions are waiting for a promise. Each such branch is awaited by a function with a unique
// name, so a wait belongs to the branch if that name is in its trace. A trace ends at a promise with two consumers, so
// a branch that the task awaits again continues.
import { type Branch, scope } from "./scope.js";

/** Something that waits: an await of a handle, or a race. */
export interface Consumer {
  /** The resolve function of the promise that the waiting code has. */
  readonly resolve: (value: never) => void;
  readonly branch?: Branch;
  /** As of the last trace. */
  watcher?: Watcher;
}

interface Watcher {
  name: string;
  races: Map<Consumer, (failed: boolean, value: unknown) => void>;
}

function frameNames(): (string | null)[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  Error.prepareStackTrace = (_error, frames) => frames.map((frame) => frame.getFunctionName());
  Error.stackTraceLimit = Infinity;
  try {
    const holder: { stack?: unknown } = {};
    Error.captureStackTrace(holder);
    return Array.isArray(holder.stack) ? holder.stack : [];
  } finally {
    Error.prepareStackTrace = prepareStackTrace;
    Error.stackTraceLimit = stackTraceLimit;
  }
}

export class Branches {
  private count = 0;
  private readonly byName = new Map<string | null, Watcher>();
  private readonly byPromise = new WeakMap<object, Watcher>();
  /** Unsettled branches that no race is waiting for. */
  private readonly orphans = new Set<Watcher>();

  get hasLosers(): boolean {
    return this.orphans.size > 0;
  }

  /** Calls `settle` when the promise does. Returns a function that makes the promise a loser of this race. */
  watch(promise: unknown, race: Consumer, settle: (failed: boolean, value: unknown) => void): () => void {
    const key = Object(promise);
    const watcher = this.byPromise.get(key) ?? this.startWatcher(key, promise);
    if (!watcher.races.has(race)) watcher.races.set(race, settle);
    this.orphans.delete(watcher);
    return () => {
      watcher.races.delete(race);
      if (!watcher.races.size && this.byName.has(watcher.name)) this.orphans.add(watcher);
    };
  }

  private startWatcher(key: object, promise: unknown): Watcher {
    const watcher: Watcher = { name: `ctx.race#${++this.count}`, races: new Map() };
    this.byName.set(watcher.name, watcher);
    this.byPromise.set(key, watcher);
    const wait = async () => {
      let failed = false;
      let value: unknown;
      try {
        value = await promise;
      } catch (error) {
        [failed, value] = [true, error];
      }
      this.byName.delete(watcher.name);
      this.byPromise.delete(key);
      this.orphans.delete(watcher);
      for (const settle of [...watcher.races.values()]) settle(failed, value);
    };
    void Object.defineProperty(wait, "name", { value: watcher.name })();
    return watcher;
  }

  private currentWatcher(): Watcher | undefined {
    return this.byName.get(frameNames().find((name) => this.byName.has(name)) ?? null);
  }

  /** Updates `watcher` of the consumers and of every race, then calls `done`. No application code runs in between. */
  trace(consumers: Consumer[], done: () => void): void {
    const races = [...this.byName.values()].flatMap((watcher) => [...watcher.races.keys()]);
    for (const consumer of new Set([...consumers, ...races])) {
      const probe = async (): Promise<never> => {
        await undefined;
        consumer.watcher = this.currentWatcher();
        return new Promise(() => {});
      };
      void probe().then(consumer.resolve);
    }
    queueMicrotask(done);
  }

  lost({ branch, watcher }: Pick<Consumer, "branch" | "watcher">): boolean {
    if (branch?.lost) return true;
    if (!watcher || !this.hasLosers || !this.byName.has(watcher.name)) return false;
    return [...watcher.races.keys()].every((race) => this.lost(race));
  }

  /** Returns whether the calling code is part of a losing branch. */
  callerLost(): boolean {
    return this.lost({ branch: scope.getStore()?.branch, watcher: this.hasLosers ? this.currentWatcher() : undefined });
  }
}
