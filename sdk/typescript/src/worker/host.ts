// What the worker needs to know about the program around it: test runners, and frameworks that exit on a signal.

/** Whether this process belongs to Jest, Vitest, node:test, Mocha, or another runner that sets NODE_ENV. */
export function inTest(): boolean {
  const { env, moduleLoadList = [] } = process as typeof process & { moduleLoadList?: string[] };
  if (env.NODE_ENV === "test" || env.JEST_WORKER_ID || env.VITEST || env.NODE_TEST_CONTEXT) return true;
  return moduleLoadList.includes("NativeModule test") || ("describe" in globalThis && "it" in globalThis);
}

export const inNext = (): boolean => process.env.NEXT_RUNTIME === "nodejs";

/** Delays the present handlers of SIGTERM and SIGINT, or the default action, until `stop` has finished. */
export function stopBeforeHandlers(stop: () => Promise<void>): void {
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    const earlier = process.rawListeners(signal) as NodeJS.SignalsListener[];
    let received = false;
    const onSignal = async () => {
      if (received) return; // npm and the terminal both send it
      received = true;
      const alone = earlier.length + process.listenerCount(signal) === 1;
      await stop();
      for (const listener of earlier) process.on(signal, listener);
      process.off(signal, onSignal);
      for (const listener of earlier) listener.call(process, signal);
      if (alone) process.kill(process.pid, signal);
    };
    process.on(signal, onSignal);
    for (const listener of earlier) process.off(signal, listener);
  }
}
