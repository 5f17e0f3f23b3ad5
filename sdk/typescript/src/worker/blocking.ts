// Speaks for a worker while task code blocks its event loop, and ends a dedicated one that stays blocked.
import { createHook } from "node:async_hooks";
import { Socket } from "node:net";
import { warn } from "../errors.js";
import { scope } from "../run/scope.js";
import { descriptorOf, startThread } from "./watchdog.js";

const TICK_MS = 500;
const WHY = "holdfast: exiting, because task code has blocked the event loop for stop_timeout_ms\n";

/** What the event loop shares with other threads. DEADLINE is on the clock of `process.hrtime()`, in ms. */
const [CURRENT, TURNS, DEADLINE, EXIT_AFTER] = [0, 1, 2, 3];
const facts = new Float64Array(new SharedArrayBuffer(32));
/** Holds the descriptor of the Unix socket while none of its lines is partly written. Whoever writes takes it. */
const [TAKEN, BORROWED] = [-1, -2];
const descriptor = new Int32Array(new SharedArrayBuffer(4)).fill(TAKEN);

/** For the code of a thread, which needs `blockingData` in its data. */
export const ALIVE_LINE = `'0 alive {"blocking":' + workerData.facts[${CURRENT}] + "}\\n"`;
export const blockingData = { facts };

const WATCH = `
  const { facts, descriptor } = workerData;
  let turns, exiting, overdue = 0; // counted in ticks, because the whole process may be paused
  setInterval(() => {
    const blocked = turns === (turns = facts[${TURNS}]);
    overdue = blocked && Number(process.hrtime.bigint()) / 1e6 > facts[${DEADLINE}] ? overdue + ${2 * TICK_MS} : 0;
    const fd = Atomics.load(descriptor, 0);
    if (blocked && fd >= 0 && Atomics.compareExchange(descriptor, 0, fd, ${BORROWED}) === fd) {
      try { writeSync(fd, ${ALIVE_LINE}); } catch {}
      Atomics.store(descriptor, 0, fd);
    }
    if (!facts[${EXIT_AFTER}] || overdue < facts[${EXIT_AFTER}] || exiting) return;
    exiting = true;
    startShell();
    setTimeout(exit, 1000);
  }, ${2 * TICK_MS});`;

/** The message ID of each run or operation that has one. */
const ids = new Map<string, number>();
let watching = false;

/** Starts to follow which run or call has the event loop. */
export function watchBlocking(): void {
  if (watching) return;
  watching = true;
  const before = () => void (facts[CURRENT] = ids.get(scope.getStore()?.origin?.subject ?? "") ?? 0);
  createHook({ before }).enable();
  scope.run({}, () => setInterval(() => facts[TURNS]!++, TICK_MS).unref());
  startThread(WATCH, WHY, { facts, descriptor })
    .on("error", (error) => warn("holdfast: the watchdog thread failed:", error))
    .unref();
}

/** Code of the run or operation `subject` is about to execute, and belongs to the message ID `id` from now on. */
export function noteStart(subject: string, id: string): void {
  if (watching) ids.set(subject, (facts[CURRENT] = Number(id)));
}

export function noteEnd(subject: string, id: string): void {
  if (ids.get(subject) === Number(id)) ids.delete(subject);
}

/** Steps may block the loop for this long from now. */
export function allowBlocking(ms: number): void {
  facts[DEADLINE] = Number(process.hrtime.bigint()) / 1e6 + ms;
}

/** Ends the process once the loop has been blocked for `ms` longer than its steps may. 0: never. */
export function exitWhenBlocked(ms: number): void {
  facts[EXIT_AFTER] = ms;
}

function takeDescriptor(): void {
  for (let fd; (fd = Atomics.load(descriptor, 0)) !== TAKEN; )
    if (fd !== BORROWED) Atomics.compareExchange(descriptor, 0, fd, TAKEN);
}

/** Emits "lost" before its descriptor is closed, so that the watchdog's thread cannot write to a reused one. */
export class UnixSocket extends Socket {
  constructor() {
    super();
    this.on("end", () => this.destroy());
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    this.emit("lost");
    super._destroy(error, callback);
  }
}

/** Returns a function that writes to the socket, and lets the watchdog's thread write between its lines. */
export function shareSocket(socket: Socket): (data: string | Buffer) => void {
  const lend = () => {
    if (!socket.destroyed && socket.writableLength === 0) Atomics.compareExchange(descriptor, 0, TAKEN, descriptorOf(socket) ?? TAKEN);
  };
  socket.on("lost", takeDescriptor);
  return (data) => {
    takeDescriptor();
    socket.write(data, lend);
    lend();
  };
}
