// Ends a process whose task code does not stop (worker.NAME.on_stuck).
import { spawn } from "node:child_process";
import type { Socket } from "node:net";
import { Worker } from "node:worker_threads";

type Handled = { _handle?: { fd: number } };

export const descriptorOf = (socket: Socket): number | undefined => (socket as Handled)._handle?.fd;

export const STUCK_STATUS = 75; // EX_TEMPFAIL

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

// The code of a thread is given as text, which survives bundling.
const THREAD = `
  const { writeSync } = require("node:fs");
  const { parentPort, workerData } = require("node:worker_threads");
  const { why, script } = workerData;
  const exit = () => {
    try { writeSync(2, why); } catch {}
    // process.exit() would end only this thread, and C's exit() frees memory that the main thread is using.
    try {
      const { functions } = require("node:ffi").dlopen(null, { _exit: { arguments: ["i32"], return: "void" } });
      functions._exit(${STUCK_STATUS});
    } finally {
      process.kill(process.pid, "SIGKILL"); // Node.js may run without FFI
    }
  };
  const startShell = () => {
    try {
      const words = ["-c", script, "holdfast", String(process.pid)];
      require("node:child_process").spawn("/bin/sh", words, { stdio: "ignore" }).on("error", () => {});
    } catch {}
  };`;

/** Ends the process after `ms` at the latest, and its subprocesses with it. */
export function exitWithin(ms: number): void {
  spawn("/bin/sh", ["-c", END_SUBPROCESSES, "holdfast", String(process.pid)], { stdio: "ignore" }).on("error", () => {});
  setTimeout(() => process.exit(STUCK_STATUS), ms);
}

/** Starts a thread whose `code` can call startShell() and exit(), which prints `why`. */
export function startThread(code: string, why: string, data: object): Worker {
  return new Worker(THREAD + code, { eval: true, execArgv: [], env: {}, workerData: { ...data, why, script: END_SUBPROCESSES } });
}
