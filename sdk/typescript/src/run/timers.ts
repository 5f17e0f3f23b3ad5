// The real timers and clock, so that runs make progress while a test has replaced the global ones.
import * as timers from "node:timers";

export { performance } from "node:perf_hooks";

/** If the fake timers of Jest, Vitest or Sinon were installed before this module was loaded, they have the original. */
function real<F>(name: string, current: F): F {
  return (current as { clock?: Record<string, F> }).clock?.[`_${name}`] ?? current;
}

export const setTimeout = real("setTimeout", timers.setTimeout);
export const clearTimeout = real("clearTimeout", timers.clearTimeout);
export const setImmediate = real("setImmediate", timers.setImmediate);
export const queueMicrotask = real("queueMicrotask", globalThis.queueMicrotask);
