// Submits tasks and reads their results through Kafka.
import { randomUUID } from "node:crypto";
import { EventEmitter, on } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import kafkajs, { type Kafka, type KafkaConfig, type KafkaMessage, type Producer } from "kafkajs";
import type { Task } from "./app.js";
import { HoldfastError, TaskFailed } from "./errors.js";
import { parseEvent, type ResultEvent } from "./events.js";
import { type Position, TopicReader } from "./reader.js";
import { type Duration, encode, identifier, optionalMs, plainObject, snakeCase } from "./values.js";

const POLL_MS = 50;
const STACK_FILE = ".holdfast/stack.json";

export interface ClientOptions {
  /** Default: HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, then the stack of `holdfast up APP` in this directory. */
  brokers?: string;
  topicPrefix?: string;
  tenantId?: string;
  /** KafkaJS settings, for example for TLS and SASL. */
  kafka?: Partial<KafkaConfig>;
}

export interface SubmitOptions {
  /** A second submission with the same ID joins the first. Default: random. */
  taskId?: string;
  priority?: number;
  maxAttempts?: number;
  notBefore?: Date;
  deadline?: Date;
  concurrencyKey?: string;
  concurrencyLimit?: number;
  labels?: Record<string, string>;
  traceparent?: string;
}

export interface Submission<Out> {
  readonly taskId: string;
  /** Waits for the output. Throws TaskFailed, or a TimeoutError while the task continues. */
  result(options?: { timeout?: Duration }): Promise<Out>;
}

function locate(options: ClientOptions): { bootstrap: string; topic_prefix: string } {
  const bootstrap = options.brokers ?? process.env.HOLDFAST_KAFKA_BOOTSTRAP_SERVERS;
  if (bootstrap) return { bootstrap, topic_prefix: process.env.HOLDFAST_TOPICS_PREFIX ?? "holdfast." };
  if (existsSync(STACK_FILE)) return JSON.parse(readFileSync(STACK_FILE, "utf8"));
  throw new HoldfastError(
    'no Kafka address: pass "brokers", set HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, or run "holdfast up APP" here',
  );
}

/** A method that sends resolves once Kafka has stored the record. Call close() to let the process exit. */
export class Client {
  readonly tenantId: string;
  private readonly prefix: string;
  private readonly kafka: Kafka;
  private readonly producer: Producer;
  private readonly results: TopicReader;
  private connected?: Promise<void>;

  constructor(options: ClientOptions = {}) {
    const stack = locate(options);
    const brokers = stack.bootstrap.split(/\s*,\s*/);
    this.tenantId = identifier("tenantId", options.tenantId ?? "default");
    this.prefix = options.topicPrefix ?? stack.topic_prefix;
    this.kafka = new kafkajs.Kafka({
      clientId: "holdfast-client",
      brokers,
      logLevel: kafkajs.logLevel.WARN,
      ...options.kafka,
    });
    this.producer = this.kafka.producer({
      allowAutoTopicCreation: false,
      createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
    });
    this.results = new TopicReader(this.kafka, `${this.prefix}results`);
  }

  async close(): Promise<void> {
    await Promise.all([this.producer.disconnect(), this.results.close()]);
  }

  async submit<In, Out>(
    task: Task<In, Out> | string,
    input?: NoInfer<In>,
    options: SubmitOptions = {},
  ): Promise<Submission<Out>> {
    const { taskId = randomUUID(), ...fields } = options;
    if (typeof taskId !== "string" || !/^\P{Cc}{1,200}$/u.test(taskId))
      throw new RangeError(`taskId "${taskId}" must be a string of 1 to 200 printable characters`);
    const handler = typeof task === "string" ? task : task.name;
    return this.request(taskId, {
      handler,
      input: plainObject("the input", input),
      dedup: "task_id",
      ...snakeCase(fields),
    });
  }

  /** Refers to a task that was submitted earlier. Its result is available while Kafka retains the event. */
  task<Out = unknown>(taskId: string): Submission<Out> {
    return { taskId, result: (options) => this.result(taskId, options?.timeout) };
  }

  /** Pass `signalId` to make it safe to resend. */
  async signal(
    taskId: string,
    name: string,
    payload: unknown = null,
    options: { signalId?: string } = {},
  ): Promise<void> {
    await this.send(taskId, {
      type: "signal",
      name: identifier("signal name", name),
      payload,
      signal_id: options.signalId ?? randomUUID(),
    });
  }

  cancel(taskId: string, reason?: string): Promise<void> {
    return this.send(taskId, { type: "cancel", reason, request_id: randomUUID() });
  }

  /** Continues an ended task from its recorded steps. With `fresh`, repeats every step and effect. */
  retry<Out = unknown>(taskId: string, { fresh = false } = {}): Promise<Submission<Out>> {
    return this.request(taskId, { type: "retry", fresh });
  }

  /**
   * Iterates over the tenant's events without end, from the oldest that Kafka retains.
   * With `group`, continues where that consumer group stopped. An event counts as handled when the next is requested.
   */
  async *events(options: { taskId?: string; group?: string } = {}): AsyncGenerator<ResultEvent> {
    for await (const message of options.group ? this.readGroup(options.group) : this.readAll(options.taskId))
      yield* this.decode([message], options.taskId);
  }

  private async *readAll(taskId?: string): AsyncGenerator<KafkaMessage> {
    await this.connect();
    const positions = await Promise.all(this.results.partitions(taskId).map((p) => this.results.position(p, true)));
    for (;;) {
      const reads = await Promise.all(positions.map((position) => this.results.read(position)));
      for (const read of reads) yield* read.messages;
      if (reads.every((read) => read.atEnd)) await delay(POLL_MS);
    }
  }

  private async *readGroup(groupId: string): AsyncGenerator<KafkaMessage> {
    const consumer = this.kafka.consumer({ groupId, allowAutoTopicCreation: false, maxWaitTimeInMs: 500 });
    const source = new EventEmitter();
    const messages = on(source, "message");
    let release = () => {};
    let open = true;
    consumer.on(
      consumer.events.CRASH,
      ({ payload }) => open && !payload.restart && source.emit("error", payload.error),
    );
    try {
      await consumer.connect();
      await consumer.subscribe({ topic: `${this.prefix}results`, fromBeginning: true });
      await consumer.run({
        eachBatchAutoResolve: false,
        eachBatch: async ({ batch, resolveOffset, heartbeat, commitOffsetsIfNecessary, uncommittedOffsets }) => {
          for (const message of batch.messages) {
            if (open)
              await new Promise<void>((resolve) => {
                release = resolve;
                source.emit("message", message);
              });
            if (!open) return commitOffsetsIfNecessary(uncommittedOffsets());
            resolveOffset(message.offset);
            await heartbeat();
          }
        },
      });
      for await (const [message] of messages) {
        yield message;
        release();
      }
    } finally {
      open = false;
      release();
      await consumer.disconnect();
    }
  }

  private connect(): Promise<void> {
    return (this.connected ??= this.producer
      .connect()
      .then(() => this.results.connect())
      .catch((error) => {
        this.connected = undefined;
        throw error;
      }));
  }

  private async send(taskId: string, { traceparent, ...fields }: Record<string, unknown>): Promise<void> {
    const value = encode("the record", { tenant_id: this.tenantId, task_id: taskId, ...fields });
    // Submissions that share a concurrency key keep their order only within one partition.
    const key = String(fields.concurrency_key ?? taskId);
    await this.connect();
    await this.producer.send({
      topic: `${this.prefix}tasks`,
      messages: [{ key, value, headers: traceparent ? { traceparent: String(traceparent) } : {} }],
    });
  }

  private async position(taskId: string, fromBeginning: boolean): Promise<Position> {
    await this.connect();
    return this.results.position(this.results.partitions(taskId)[0]!, fromBeginning);
  }

  private async request<Out>(taskId: string, fields: object): Promise<Submission<Out>> {
    const requestId = randomUUID();
    const position = await this.position(taskId, false);
    await this.send(taskId, { ...fields, request_id: requestId });
    return { taskId, result: (options) => this.result(taskId, options?.timeout, { ...position }, requestId) };
  }

  private decode(messages: KafkaMessage[], taskId?: string): ResultEvent[] {
    return messages
      .filter((message) => taskId === undefined || String(message.key) === taskId)
      .map((message) => parseEvent(String(message.value)))
      .filter((event) => event.tenant_id === this.tenantId);
  }

  /** Waits until the task's most recent run has ended. Without `from`, reads the whole partition. */
  private async result<Out>(taskId: string, timeout?: Duration, from?: Position, requestId?: string): Promise<Out> {
    const deadline = performance.now() + (optionalMs(timeout) ?? Infinity);
    let position = from ?? (await this.position(taskId, true));
    let latest: ResultEvent | undefined;
    let duplicate = false;
    do {
      const { messages, atEnd } = await this.results.read(position);
      for (const event of this.decode(messages, taskId)) {
        const refusal =
          event.type === "submission.rejected" && requestId && (event.failure.request_id ?? requestId) === requestId;
        duplicate ||= event.type === "submission.duplicate";
        if (refusal || event.type.startsWith("run.")) latest = event;
      }
      if (!atEnd) continue;
      switch (latest?.type) {
        case "run.succeeded":
          if (!latest.omitted) return latest.output as Out;
          throw new HoldfastError(`the output was too large for Kafka; read it with: ${latest.omitted.fetch}`);
        case "run.failed":
        case "run.cancelled":
        case "submission.rejected":
          throw new TaskFailed(
            taskId,
            latest.type.split(".")[1] as TaskFailed["status"],
            latest.failure ?? latest.omitted,
          );
      }
      if (!latest && duplicate && position === from)
        position = await this.position(taskId, true); // it may have ended long ago
      else await delay(POLL_MS);
    } while (performance.now() < deadline);
    throw new DOMException(`task "${taskId}" has not finished`, "TimeoutError");
  }
}
