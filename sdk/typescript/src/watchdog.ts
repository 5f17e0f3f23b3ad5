// Ends the process if task code outlives its connection to the pod (worker.NAME.on_stuck).
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { warn } from "./errors.js";

const STUCK_STATUS = 75; // EX_TEMPFAIL
const WHY =
  "holdfast: exiting, because task code did not stop after the connection to the pod ended" +
  " and would overlap its next attempt; see worker.NAME.on_stuck";

// A step that blocks the event loop hides the end of the connection, so a thread tests it with empty writes.
// It is given as text, which survives bundling.
const THREAD = `
  const { writeSync } = require("node:fs");
  const { parentPort, workerData: { fd, delayMs, why } } = require("node:worker_threads");
  const kill = () => {
    try { writeSync(2, why); } catch {}
    process.kill(process.pid, "SIGKILL");
    // Process 1 of a container survives that. An inspector session interrupts the main thread, and opens no port.
    const session = new (require("node:inspector").Session)();
    session.connectToMainThread();
    session.post("Runtime.evaluate", { expression: "process.reallyExit(${STUCK_STATUS})" });
  };
  const lost = () => { clearInterval(probe); setTimeout(kill, delayMs); };
  const probe = setInterval(() => {
    try { writeSync(fd, ""); } catch (error) { if (error.code === "EPIPE") lost(); }
  }, 500);
  parentPort.once("message", lost);`;

/** Returns once `socket` has closed and no task code is running. The process ends if that takes over `exitMs`. */
export async function watch(socket: Socket, exitMs: number, inTask: () => boolean): Promise<void> {
  const fd = (socket as { _handle?: { fd: number } })._handle?.fd;
  const workerData = { fd, delayMs: exitMs + 1000, why: `${WHY}\n` };
  const thread = new Worker(THREAD, { eval: true, execArgv: [], env: {}, workerData });
  thread.on("error", (error) => warn("holdfast: the watchdog thread failed:", error)).unref();
  await new Promise((resolve) => socket.once("close", resolve));
  thread.postMessage("closed");
  const end = performance.now() + exitMs;
  do await sleep(50, null, { ref: false });
  while (inTask() && performance.now() < end);
  if (inTask()) {
    warn(WHY);
    process.exit(STUCK_STATUS);
  }
  await thread.terminate();
}
