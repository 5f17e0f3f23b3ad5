// The Kafka handles of one client, and the deadline and retries of each call.
import { setTimeout as delay } from "node:timers/promises";
import type { BaseOptions, ConsumerOptions } from "@platformatic/kafka";
import { HoldfastError } from "../errors.js";
import type * as Library from "./library.js";
import { type KafkaOptions, warn } from "./options.js";
import { settings } from "./settings.js";

const QUIET_MS = 60_000;
const REQUEST_MS = 30_000;

/** Kafka refused a request, or did not answer in time. A record that was being sent may have been stored. */
export class KafkaError extends HoldfastError {
  constructor(
    message: string,
    /** False for a refusal, which another attempt would meet again. */
    readonly retriable: boolean,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** Loads the libraries on first use, so that a worker without a client does not pay for them. */
export function library(): typeof Library {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- Jest cannot run import()
  return require("./library.js");
}

interface Failure extends Error {
  errors?: Failure[];
  canRetry?: boolean;
  apiId?: string;
  needsRejoin?: boolean;
}

/** Returns the error and, depth first, those that it wraps. */
export function causes(error: unknown): Failure[] {
  if (typeof error !== "object" || error === null) return [];
  const { errors = [], cause } = error as Failure;
  return [error as Failure, ...[...errors, cause].flatMap(causes)];
}

function isTransient(error: unknown): boolean {
  const all = causes(error);
  if (all[0]?.message?.startsWith("Cannot find broker")) return true; // it left between two metadata requests
  return all.some((cause) => cause.canRetry) && !all.some((cause) => cause.canRetry === false);
}

function explain(error: unknown): string {
  const messages = causes(error)
    .filter((cause) => !cause.errors?.length)
    .map((cause) => (cause.apiId ? `${cause.apiId}: ${cause.message}` : cause.message));
  const hint = /Unknown topic|AUTHORIZATION_FAILED/.test(messages.join()) ? "; check topicPrefix and the ACLs" : "";
  return [...new Set(messages)].map((message) => message.replace(/\.$/, "")).join(": ") + hint;
}

export interface OutgoingRecord {
  topic: string;
  key: string;
  value: string;
  traceparent?: string;
}

export class Connection {
  private readonly closing = new AbortController();
  private readonly handles = new Set<Library.Consumer | Library.Producer>();
  private readonly calls = new Set<(error: unknown) => void>();
  private base?: BaseOptions;
  private producer?: Library.Producer;
  private warned = -Infinity;

  constructor(private readonly options: KafkaOptions) {}

  get closed(): boolean {
    return this.closing.signal.aborted;
  }

  get requestMs(): number {
    return this.options.requestTimeout ?? REQUEST_MS;
  }

  /** Calls that are in progress throw HoldfastError. */
  async close(): Promise<void> {
    this.closing.abort(new HoldfastError("the client is closed"));
    for (const reject of this.calls) reject(this.closing.signal.reason);
    await Promise.all([...this.handles].map((handle) => this.release(handle)));
  }

  async release(handle: Library.Consumer | Library.Producer): Promise<void> {
    if (!this.handles.delete(handle)) return;
    // An open socket would keep the process alive, also if the broker has stopped reading.
    const sockets = [...handle.connections].map(([, connection]) => connection.socket);
    const timer = setTimeout(() => sockets.forEach((socket) => socket.destroy()), 2000);
    await handle.close().catch(() => handle.connections.close());
    clearTimeout(timer);
  }

  /** Only inside call(). The caller releases the consumer, or leaves that to close(). */
  consumer(options: Partial<ConsumerOptions<Buffer, Buffer, Buffer, Buffer>>): Library.Consumer {
    const consumer = new (library().Consumer)({ ...this.base!, groupId: "never-joined", ...options });
    this.handles.add(consumer);
    return consumer;
  }

  /** Resolves once every in-sync replica has the record. A retry may store it twice; each record has an ID for that. */
  async send({ topic, key, value, traceparent }: OutgoingRecord): Promise<void> {
    const headers = new Map(traceparent ? [[Buffer.from("traceparent"), Buffer.from(traceparent)]] : []);
    const messages = [{ topic, key: Buffer.from(key), value: Buffer.from(value), headers }];
    await this.call(`writing to ${topic}`, () => {
      const { Producer, compatibilityPartitioner } = library();
      this.producer ??= new Producer({ ...this.base!, partitioner: compatibilityPartitioner, timeout: this.requestMs });
      this.handles.add(this.producer);
      return this.producer.send({ messages, acks: -1 });
    });
  }

  /** Repeats `request` while its failure may pass. Throws KafkaError at the deadline or on a refusal. */
  call<T>(what: string, request: () => Promise<T>, deadlineMs = this.requestMs): Promise<T> {
    const attempts: { over: boolean; last?: unknown } = { over: false };
    return new Promise<T>((resolve, reject) => {
      const fail = (problem: string, retriable: boolean, cause: unknown) =>
        end(new KafkaError(`${what} failed: ${problem}`, retriable, { cause }));
      const timer = setTimeout(() => {
        const { last } = attempts;
        fail(`no answer from Kafka in ${deadlineMs} ms${last ? `: ${explain(last)}` : ""}`, true, last);
      }, deadlineMs);
      const finish = () => {
        attempts.over = true;
        clearTimeout(timer);
        this.calls.delete(end);
      };
      const end = (error: unknown) => {
        finish();
        reject(error);
      };
      if (this.closed) return end(this.closing.signal.reason);
      this.calls.add(end);
      this.repeat(what, request, attempts).then(
        (value) => {
          finish();
          resolve(value as T);
        },
        (error) => fail(explain(error), isTransient(error), error),
      );
    });
  }

  private async repeat<T>(what: string, request: () => Promise<T>, attempts: { over: boolean; last?: unknown }) {
    const {
      retries = Infinity,
      initialRetryTime = 100,
      maxRetryTime = 1000,
      multiplier = 2,
    } = this.options.retry ?? {};
    if (!this.base) {
      this.base = await settings(this.options);
      const mechanisms: string[] = library().allowedSASLMechanisms;
      const mechanism = this.base.sasl?.mechanism;
      if (mechanism && !mechanisms.includes(mechanism)) mechanisms.push(mechanism);
    }
    for (let attempt = 0; !attempts.over; attempt++) {
      try {
        return await request();
      } catch (error) {
        if (attempts.over || attempt >= retries || !isTransient(error)) throw error;
        attempts.last = error;
        if (attempt > 2 && performance.now() - this.warned > QUIET_MS) {
          this.warned = performance.now();
          warn(this.options, `${what} is being retried: ${explain(error)}`);
        }
      }
      await delay(Math.min(initialRetryTime * multiplier ** attempt, maxRetryTime), undefined, { ref: false });
    }
  }
}
