// The work that a task function has started.
import type { ActionFailed } from "../errors.js";
import type { Intent } from "../worker/protocol.js";
import type { WireRecord } from "../records.js";
import type { Run } from "./replay.js";
import { type Defeat, type Strand, Strands } from "./strands.js";

/** Work that has been started. Await it for the result, any number of times. */
export interface Handle<T> extends Promise<T> {
  /** Lets the run succeed while this call is in flight or its outcome is unknown, or without this step. */
  detach(): this;
}

/** A result's time in microseconds, 1 for a timer, and a sequence number. */
export type Order = [at: number, timer: 0 | 1, sequence: number];

export function compare(a: Order, b: Order, bySequence = true): number {
  return a[0] - b[0] || a[1] - b[1] || (bySequence ? a[2] - b[2] : 0);
}

export interface Waiter {
  strand: Strand;
  wake: () => void;
  cancel: (error: Error) => void;
}

/** Something that the task function started: a step, call, child, sleep, signal wait, event or recorded value. */
export class Action<T = unknown> implements Handle<T> {
  readonly [Symbol.toStringTag] = "Handle";
  /** The strand that started it. */
  readonly owner: Strand;
  intent?: Intent;
  /** The tool of this call is known to only notify. */
  notice = false;
  signal?: string;
  /** Makes the result of a signal wait from its payload, and the signal's ID and record. */
  asRequest?: (payload: unknown, signalId: string, record?: WireRecord) => unknown;
  until: number | null = null;
  /** Its start was found in the journal. */
  recorded = false;
  detached = false;
  /** The pod was asked to cancel it if it waits for approval. */
  withdrawn = false;
  /** By ctx.cancel(). */
  cancelled = false;
  /** It is treated as the work of a losing branch, even while it is awaited. */
  givenUp = false;
  /** A step's attempt is aborted once nothing wants its result. */
  abortable = false;
  /** The latest attempt of this model request has got a successful response. */
  billed = false;
  /** It lost a race. */
  abandoned = false;
  /** Set if it is a signal wait that lost a race. A handler alone then does not consume a signal. */
  defeat?: Defeat;
  /** The function has awaited or raced it. */
  used = false;
  /** The function has received the result. */
  observed = false;
  done = false;
  value: unknown;
  error?: ActionFailed;
  order: Order = [0, 0, 0];
  /** How many actions existed when the function received the result. */
  position = 0;
  readonly waiters = new Set<Waiter>();

  constructor(
    private readonly run: Run,
    readonly name: string,
    readonly kind: string,
    readonly index: number,
  ) {
    this.owner = run.strands.caller();
  }

  then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const strand = this.run.strands.wait();
    const promise = Strands.assign(strand, () =>
      new Promise<T>((resolve, reject) => {
        const wake = () => (this.error ? reject(this.error) : resolve(this.value as T));
        this.run.wait(this, { strand, wake, cancel: reject });
      }).then(fulfilled, rejected),
    );
    strand.promise = promise;
    return promise;
  }

  catch<B = never>(rejected?: ((error: unknown) => B | PromiseLike<B>) | null): Promise<T | B> {
    return this.then(undefined, rejected);
  }

  finally(settled?: (() => void) | null): Promise<T> {
    return this.then().finally(settled);
  }

  detach(): this {
    this.detached = true;
    return this;
  }
}
