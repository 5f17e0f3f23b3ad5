// Serves an application over a pod's pipes or its socket, and reconnects it.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import type { App } from "./app.js";
import { ActionFailed, warn } from "./errors.js";
import { runStopHooks } from "./hooks.js";
import { exitWhenBlocked, shareSocket, UnixSocket, watchBlocking } from "./worker/blocking.js";
import { inNext, inTest, stopBeforeHandlers } from "./worker/host.js";
import { stringify } from "./values/json.js";
import { captureOutput } from "./worker/logs.js";
import { isRemote, RemoteSocket } from "./worker/remote.js";
import { scope } from "./run/scope.js";
import { Tickets, type Write } from "./worker/tickets.js";
import { type Duration, MAX_TIMER_MS, milliseconds } from "./values/values.js";
import { exitWithin, STUCK_STATUS } from "./worker/watchdog.js";
import { hello, Router, type Status } from "./worker/worker.js";

/** Longer lines are written at once, and as bytes: together they could exceed the size of a string. */
const LONG_LINE = 65_536;
const [INPUT_FD, OUTPUT_FD] = [3, 4];
const [RETRY_MS, REFUSED_MS, ANSWER_MS] = [250, 10_000, 5000];
const RETIRE_MARGIN_MS = 10_000; // a stop hook may wait for the stuck code
const NETWORK_RETRY_MS = 2000; // each attempt starts a thread

export interface ConnectOptions {
  /** A path, tls://HOST:PORT or tcp://HOST:PORT. Default: HOLDFAST_WORKER_SOCKET, then that of `holdfast up` in this directory. */
  socket?: string;
  /**
   * For connect(): on SIGTERM or SIGINT, stop the worker before the handlers that the process already has.
   * Default: only in Next.js, whose handler exits without waiting.
   */
  stopOnSignal?: boolean;
}

/** An application that is served in the background; see `App.connect()`. */
export interface Worker {
  /** Whether the pod is giving this process work. */
  readonly connected: boolean;
  /** Why it is not. For health checks. */
  readonly problem: string | undefined;
  /**
   * Takes no more work, waits for running steps and tools, and runs the stop hooks. Steps are aborted after `timeout`,
   * by default the pod's `pool.grace_ms`. A run whose code goes on stays with this process until that code or the
   * process has ended.
   */
  stop(timeout?: Duration): Promise<void>;
}

const frame = (id: string, verb: string, body: unknown) => `${id} ${verb} ${stringify(body)}\n`;

function writer(output: Duplex, write = (data: string | Buffer): void => void output.write(data)): Write {
  const lines: string[] = [];
  const flush = () => {
    const text = lines.splice(0).join("");
    if (text && output.writable) write(text.length > LONG_LINE ? Buffer.from(text) : text);
  };
  return (line) => {
    if (!lines.length) setImmediate(flush);
    lines.push(line);
    if (line.startsWith("0 ")) flush(); // a step may be about to block the event loop
    else if (line.length > LONG_LINE) flush();
  };
}

function feed(input: Duplex, router: Router): void {
  // Not node:readline, which also ends a line at U+2028 inside a JSON string.
  let partial = "";
  input.setEncoding("utf8").on("data", (chunk: string) => {
    const parts = chunk.split("\n");
    parts[0] = partial + parts[0];
    partial = parts.pop()!;
    for (const line of parts) router.receive(line);
  });
}

let tolerating = false;

/** Node's default would end every run in the process because one branch of one task failed before it was awaited. */
function tolerateRejections(all: boolean): void {
  if (tolerating) return;
  tolerating = true;
  process.on("unhandledRejection", (error) => {
    if (error instanceof ActionFailed) warn(`a branch of a task failed before it was awaited: ${error.message}`);
    else if (all || scope.getStore()) warn("unhandled rejection:", error);
    else if (process.listenerCount("unhandledRejection") === 1) throw error;
  });
}

function findSocket(): string | undefined {
  if (process.env.HOLDFAST_WORKER_SOCKET) return process.env.HOLDFAST_WORKER_SOCKET;
  if (inTest()) return undefined;
  try {
    return (JSON.parse(readFileSync(".holdfast/stack.json", "utf8")) as { worker_socket?: string }).worker_socket;
  } catch {
    return undefined;
  }
}

async function within(ms: number, promise: Promise<unknown>): Promise<void> {
  let timer;
  await Promise.race([promise, new Promise((resolve) => (timer = setTimeout(resolve, Math.min(ms, MAX_TIMER_MS))))]);
  clearTimeout(timer);
}

class Connection implements Worker {
  problem: string | undefined = "not connected yet";
  refused = false;
  retired = false;
  readonly answer = Promise.withResolvers<void>();
  readonly ended: Promise<void>;
  private graceMs = 10_000;
  private socket?: Socket | RemoteSocket;
  private stopped?: Promise<void>;
  private readonly stopping = new AbortController();
  private stopAt = Infinity;
  /** It serves all connections. */
  private readonly router: Router;
  private readonly tickets = new Tickets();

  constructor(
    private readonly app: App<boolean>,
    options: ConnectOptions,
    private readonly foreground: boolean,
  ) {
    tolerateRejections(foreground);
    const send: Router["send"] = (id, verb, body) => this.tickets.send(id, verb, frame(id, verb, body));
    this.router = new Router(app, send, (verb, body) => this.onStatus(verb, body), this.tickets);
    this.ended = this.stayConnected({ ...hello(app), started_ms: Date.now() }, options);
  }

  get connected(): boolean {
    return this.problem === undefined;
  }

  stop(timeout?: Duration): Promise<void> {
    return (this.stopped ??= this.drain(timeout === undefined ? this.graceMs : milliseconds(timeout)));
  }

  private async drain(timeoutMs: number): Promise<void> {
    this.problem = "stopped";
    this.stopAt = performance.now() + timeoutMs;
    if (!this.tickets.open) this.stopping.abort();
    if (this.socket) this.router.send("0", "drain", { timeout_ms: timeoutMs });
    await within(timeoutMs + 1000, this.ended);
    this.stopping.abort();
    this.socket?.unref(); // closing it would tell the pod that our code has stopped
    await runStopHooks(this.app.stopHooks);
  }

  private report(problem: string | undefined, line = problem): void {
    this.answer.resolve();
    if (problem === this.problem || this.stopped) return;
    this.problem = problem;
    if (line) warn(`holdfast: ${line}`);
  }

  private onStatus(verb: string, { detail, grace_ms, retire_ms }: Status): void {
    this.graceMs = grace_ms ?? this.graceMs;
    if (this.foreground && retire_ms !== undefined) exitWhenBlocked(retire_ms && retire_ms + this.graceMs);
    this.refused = verb === "refused";
    if (verb === "serving") this.report(undefined, detail);
    else if (verb === "standby" || verb === "refused") this.report(detail);
    else if (verb === "warning") warn(`holdfast: ${detail}`);
    else if (verb === "retire" && this.foreground && !this.stopped) this.retire(detail);
  }

  private retire(why: string | undefined): void {
    this.retired = true;
    warn(`holdfast: ${why}`);
    exitWithin(this.graceMs + RETIRE_MARGIN_MS);
    void this.stop().then(() => process.exit(STUCK_STATUS));
  }

  private get needsPod(): boolean {
    return !this.stopped || (this.tickets.open && !this.stopping.signal.aborted);
  }

  private async stayConnected(greeting: object, options: ConnectOptions): Promise<void> {
    while (this.needsPod) {
      this.refused = false;
      const path = options.socket || findSocket();
      const fix = `run "holdfast up" without an application in ${process.cwd()}, or set HOLDFAST_WORKER_SOCKET`;
      let delayMs = RETRY_MS;
      try {
        if (path) await this.connectOnce(path, greeting);
        else if (inTest()) return this.report("a test connects to a pod only if it passes a socket or sets HOLDFAST_WORKER_SOCKET");
        else this.report(`waiting for a pod: ${fix}`);
      } catch (error) {
        this.report(`waiting for a pod at ${path}: ${(error as Error).message}`);
        if (path && isRemote(path)) delayMs = NETWORK_RETRY_MS;
      }
      if (!this.needsPod || (this.refused && this.foreground)) break;
      await sleep(this.refused ? REFUSED_MS : delayMs, null, { signal: this.stopping.signal }).catch(() => {});
    }
    this.router.close();
  }

  private async connectOnce(path: string, greeting: object): Promise<void> {
    const socket = isRemote(path) ? new RemoteSocket(path) : new UnixSocket().connect({ path });
    const closed = new Promise((resolve) => (socket as Duplex).on("error", () => {}).on("lost", resolve));
    await once(socket, "connect");
    if (!this.needsPod) return void socket.destroy();
    watchBlocking();
    this.socket = socket;
    feed(socket, this.router);
    const write = socket instanceof Socket ? writer(socket, shareSocket(socket)) : writer(socket);
    this.router.send("0", "hello", { ...greeting, ...this.tickets.connect(write) });
    if (this.stopped) this.router.send("0", "drain", { timeout_ms: Math.ceil(this.stopAt - performance.now()) });
    await closed;
    socket.removeAllListeners("data");
    this.socket = undefined;
    if (!this.refused) this.report("lost the pod; reconnecting");
  }
}

/** Serves the pod that started this process. When that closes the input, it exits unless stop() is waiting. */
class Pipes implements Worker {
  readonly router: Router;
  private readonly ended: Promise<unknown>;
  private stopped?: Promise<void>;

  constructor(private readonly app: App<boolean>) {
    const input = new Socket({ fd: INPUT_FD, readable: true, writable: false });
    const write = writer(new Socket({ fd: OUTPUT_FD, readable: false, writable: true }));
    this.router = new Router(app, (...message) => write(frame(...message)), () => {});
    feed(input, this.router);
    this.ended = new Promise((resolve) => input.on("end", resolve));
    input.on("end", () => {
      this.stopped ??= runStopHooks(app.stopHooks).then(() => process.exit());
    });
  }

  get connected(): boolean {
    return !this.stopped;
  }

  get problem(): string | undefined {
    return this.stopped && "stopped";
  }

  drain(): void {
    if (!this.stopped) this.router.send("0", "drain", {});
  }

  stop(timeout?: Duration): Promise<void> {
    const ms = timeout === undefined ? Infinity : milliseconds(timeout); // the pod enforces its grace period
    this.drain();
    return (this.stopped ??= within(ms, this.ended).then(() => runStopHooks(this.app.stopHooks)));
  }
}

/** Returns the pipes if a pod started this process. The caller sends `hello`. */
function claimPipes(app: App<boolean>): Pipes | undefined {
  if (process.env.HOLDFAST_WORKER_PROTOCOL === undefined) return undefined;
  delete process.env.HOLDFAST_WORKER_PROTOCOL;
  captureOutput();
  tolerateRejections(true);
  return new Pipes(app);
}

async function serveInForeground(app: App<boolean>, options: ConnectOptions, piped?: Pipes): Promise<void> {
  await app.start().catch((error: unknown) => {
    console.error("a start hook failed:", error);
    process.exit(1);
  });
  if (piped) {
    process.on("SIGTERM", () => piped.drain());
    return piped.router.send("0", "hello", hello(app));
  }
  const connection = new Connection(app, options, true);
  await Promise.race([connection.ended, once(process, "SIGTERM"), once(process, "SIGINT")]);
  await connection.stop();
  process.exit(connection.retired ? STUCK_STATUS : connection.refused ? 2 : 0);
}

export function serve(app: App<boolean>, options: ConnectOptions & { connect?: boolean }): void {
  const piped = claimPipes(app);
  if (piped || options.connect || options.socket) setImmediate(() => void serveInForeground(app, options, piped));
}

export async function connect(app: App<boolean>, options: ConnectOptions): Promise<Worker> {
  const piped = claimPipes(app);
  await app.start();
  piped?.router.send("0", "hello", hello(app));
  const worker = piped ?? new Connection(app, options, false);
  if (options.stopOnSignal ?? inNext()) stopBeforeHandlers(() => worker.stop());
  if (worker instanceof Connection) await within(ANSWER_MS, worker.answer.promise); // then the pod knows the names of the tasks
  return worker;
}
