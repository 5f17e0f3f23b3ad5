// Timers and I/O that a task function uses outside steps, as Promise.race() with a timeout and frameworks do.
// A run must not park or report a divergence while one of them may still let the function continue.
import { createHook } from "node:async_hooks";
import { scope } from "./scope.js";
import { performance, setTimeout } from "./timers.js";

/** Node.js has no public way to inspect a timer. */
interface Timeout extends NodeJS.Timeout {
  _destroyed: boolean;
  _idleTimeout: number;
  _onTimeout: (...args: unknown[]) => void;
}

const IO = /^(Immediate|TCPWRAP|PROCESSWRAP|QUERYWRAP|WORKER|\w+CONNECTWRAP|FSREQ\w+|GET\w+REQWRAP|(?!HTTP)\w+REQUEST)$/;
const PRUNE_EVERY = 64;
const owners = new Map<number, Foreign>();
const seen = new WeakSet<object>();
// Enabled only while it is needed, because it slows every promise down.
const endings = createHook({ destroy: (id) => owners.get(id)?.ended(id) });
const beginnings = createHook({
  init(id, type, _trigger, resource) {
    // A step runs outside the strands, and finding the calling strand is expensive.
    if (type === "PROMISE" || type === "holdfast.Step") return;
    const { foreign, strands } = scope.getStore() ?? {};
    strands?.began(type, resource);
    foreign?.began(id, type, resource);
  },
});

export class Timer {
  firing = false;
  private since = performance.now();

  constructor(
    /** The same on every replay, because timers are numbered as they are created. */
    readonly name: string,
    private readonly timeout: Timeout,
    expired: () => void,
  ) {
    const callback = timeout._onTimeout;
    timeout._onTimeout = (...args) => {
      this.firing = false;
      this.since = performance.now();
      expired();
      callback.apply(timeout, args);
    };
  }

  get pending(): boolean {
    return !this.timeout._destroyed;
  }

  get remainingMs(): number {
    return Math.max(0, Math.round(this.since + this.timeout._idleTimeout - performance.now()));
  }

  fire(): void {
    this.firing = true;
    this.timeout._idleTimeout = 1;
    this.timeout.refresh();
    setTimeout(() => {}, 2); // an unreferenced timer alone would let a test process exit
  }
}

export class Foreign {
  /** The timer that expired since the function was last idle. */
  fired?: string;
  private count = 0;
  private closed = false;
  private all: Timer[] = [];
  private readonly io = new Map<number, { hasRef?: () => boolean }>();

  constructor(private readonly touch: () => void) {
    beginnings.enable();
  }

  began(id: number, type: string, resource: object): void {
    if (this.closed) return;
    if (type === "Timeout" && !seen.has(resource)) {
      seen.add(resource);
      if (++this.count % PRUNE_EVERY === 0) this.timers();
      const name = `$timer:${this.count}`;
      const expired = () => {
        this.fired = name;
        this.touch();
      };
      this.all.push(new Timer(name, resource as Timeout, expired));
    } else if (IO.test(type)) {
      this.io.set(id, resource);
      owners.set(id, this);
      endings.enable();
    }
  }

  ended(id: number): void {
    this.io.delete(id);
    owners.delete(id);
    if (!owners.size) endings.disable();
    if (!this.closed) this.touch();
  }

  close(): void {
    this.closed = true;
    for (const id of this.io.keys()) this.ended(id);
  }

  timers(): Timer[] {
    if (this.all.length) this.all = this.all.filter((timer) => timer.pending);
    return this.all;
  }

  /** Idle connections of a pool do not count. */
  hasIo(): boolean {
    return [...this.io.values()].some((resource) => resource.hasRef?.() !== false);
  }

  pending(): boolean {
    return this.timers().length > 0 || (this.io.size > 0 && this.hasIo());
  }
}
