// Ends the process if task code outlives its connection to the pod (worker.NAME.on_stuck).
import { spawn } from "node:child_process";
import { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { warn } from "../errors.js";

type Handled = { _handle?: { fd: number; readStop(): void } };

export const descriptorOf = (socket: Socket): number | undefined => (socket as Handled)._handle?.fd;

export const STUCK_STATUS = 75; // EX_TEMPFAIL
const WHY =
  "holdfast: exiting, because task code did not stop after the connection to the pod ended" +
  " and would overlap its next attempt; see worker.NAME.on_stuck";

/** Kills the descendants of a process once that has ended. Every SDK has this script. */
const END_SUBPROCESSES = `
trap '' HUP INT TERM
children() { cat /proc/"$1"/task/*/children; }
end() {
    [ "$1" != $$ ] && kill -STOP "$1" || return
    for pid in $(children "$1"); do end "$pid"; done
    kill -KILL "$1"
}
while now=$(children "$1"); [ -n "$(head -c1 /proc/"$1"/cmdline)" ]; do
    before=$last last=$now
    sleep 0.02
done
for pid in $before $last; do end "$pid"; done
`;

// The code of a thread is given as text, which survives bundling. It calls lost() when the connection has ended.
const THREAD = `
  const { writeSync } = require("node:fs");
  const { parentPort, workerData } = require("node:worker_threads");
  let { exitMs, why, script } = workerData;
  const exit = (signal) => {
    try { writeSync(2, why); } catch {}
    if (signal) process.kill(process.pid, signal);
    // Process 1 of a container survives that. Only WASI lets a thread call exit(), whatever the main thread is doing.
    const wasi = new (require("node:wasi").WASI)({ version: "preview1", returnOnExit: false });
    wasi.initialize({ exports: { memory: new WebAssembly.Memory({ initial: 1 }) } });
    wasi.wasiImport.proc_exit(${STUCK_STATUS});
  };
  let timers, shell;
  const startShell = () => {
    try {
      const words = ["-c", script, "holdfast", String(process.pid)];
      shell = require("node:child_process").spawn("/bin/sh", words, { stdio: "ignore" }).on("error", () => {});
    } catch {}
  };
  const lost = () => {
    if (timers) return;
    timers = exitMs ? [setTimeout(startShell, (exitMs + 1000) / 4), setTimeout(exit, exitMs + 1000, "SIGKILL")] : [];
    parentPort.postMessage("lost");
  };
  const stopped = () => { timers.forEach(clearTimeout); shell?.kill("SIGKILL"); parentPort.close(); };
  parentPort.on("message", (word) => (word === "lost" ? lost() : word === "stopped" && stopped()));`;

// A step that blocks the event loop hides the end of the connection, so the thread tests it with empty writes.
const PROBE = `
  setInterval(() => {
    try { writeSync(workerData.fd, ""); } catch (error) { if (error.code === "EPIPE") lost(); }
  }, 500).unref();`;

/** Ends the process after `ms` at the latest, and its subprocesses with it. */
export function exitWithin(ms: number): void {
  spawn("/bin/sh", ["-c", END_SUBPROCESSES, "holdfast", String(process.pid)], { stdio: "ignore" }).on("error", () => {});
  setTimeout(() => process.exit(STUCK_STATUS), ms);
}

/** Starts the watchdog's thread, with `code` that detects the end of the connection. */
export function startThread(code: string, data: object): Worker {
  const workerData = { ...data, why: `${WHY}\n`, script: END_SUBPROCESSES };
  return new Worker(THREAD + code, { eval: true, execArgv: [], env: {}, workerData });
}

/**
 * Emits "lost" when the connection has ended. Its descriptor stays open until task code has stopped, because the pod
 * takes the close as permission to start the next attempt.
 */
export class WatchedSocket extends Socket {
  private watchdog?: Promise<void>;

  constructor() {
    super({ allowHalfOpen: true });
    this.on("end", () => this.destroy());
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    (this as Handled)._handle?.readStop(); // Node.js throws if a destroyed socket receives data
    this.emit("lost");
    void Promise.resolve(this.watchdog).then(() => super._destroy(error, callback));
  }

  /** If task code outlives the connection, calls `shutDown` after half of `exitMs`, and exits after all of it. */
  watch(exitMs: number, inTask: () => boolean, shutDown: () => void): void {
    if (!this.destroyed) this.watchdog ??= watch(this, exitMs, inTask, shutDown);
  }
}

async function watch(socket: Socket, exitMs: number, inTask: () => boolean, shutDown: () => void): Promise<void> {
  const thread = startThread(PROBE, { fd: descriptorOf(socket), exitMs });
  thread.on("message", () => socket.destroy());
  thread.on("error", (error) => warn("holdfast: the watchdog thread failed:", error)).unref();
  const ended = new Promise((resolve) => thread.once("exit", resolve));
  await new Promise((resolve) => socket.once("lost", resolve));
  thread.postMessage("lost");
  await exitIfStuck(exitMs, inTask, shutDown);
  thread.ref();
  thread.postMessage("stopped");
  await ended;
}

/** Call it when the connection has ended. Resolves once no task code is running. */
export async function exitIfStuck(exitMs: number, inTask: () => boolean, shutDown: () => void): Promise<void> {
  const start = performance.now();
  const goesOn = async (ms: number) => {
    do await sleep(50, null, { ref: false });
    while (inTask() && performance.now() < start + ms);
    return inTask();
  };
  if (await goesOn(exitMs / 2)) {
    warn(WHY);
    shutDown();
    if (await goesOn(exitMs)) process.exit(STUCK_STATUS);
  }
}
