// Keeps a step's undo behind the branches that a rejected Promise.all() leaves running.
import { scope } from "./scope.js";

let observing = false;

/** Node.js has no hook that tells these branches from the endless work of a connection pool. */
function observe(): void {
  observing = true;
  const apply = (original: typeof Promise.all, self: unknown, args: unknown[]) => {
    const left = scope.getStore()?.leftRunning;
    if (!left || self !== Promise || !Array.isArray(args[0])) return Reflect.apply(original, self, args);
    // Resolved once, because each then() of a query builder executes its query.
    const branches = args[0].map((branch) => Promise.resolve(branch));
    return original.call(self, branches).catch((error: unknown) => {
      const ended: Promise<unknown> = Promise.allSettled(branches).then(() => left.delete(ended));
      left.add(ended);
      throw error;
    });
  };
  Reflect.set(Promise, "all", new Proxy(Promise.all, { apply }));
}

/** Calls a step's function in its scope. A failure is thrown only when those branches have ended. */
export async function withBranches(execute: () => unknown): Promise<unknown> {
  if (!observing) observe();
  const left = new Set<Promise<unknown>>();
  scope.getStore()!.leftRunning = left;
  try {
    return await execute();
  } catch (error) {
    for (const ended of left) await ended;
    throw error;
  }
}
