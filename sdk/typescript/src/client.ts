// Submits tasks and reads their results through Kafka.
import { randomUUID } from "node:crypto";
import { EventEmitter, on } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import kafkajs, { type Kafka, type KafkaConfig, type KafkaMessage, type Producer } from "kafkajs";
import type { Task } from "./app.js";
import { HoldfastError, TaskFailed } from "./errors.js";
import { parseEvent, type ResultEvent } from "./events.js";
import { type Offsets, POLL_MS, TopicReader } from "./reader.js";
import { Results, Wait } from "./results.js";
import { type Duration, encode, identifier, optionalMs, plainObject, snakeCase } from "./values.js";

const HEARTBEAT_MS = 1000;
const STACK_FILE = ".holdfast/stack.json";

export interface ClientOptions {
  /** Default: HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, then the stack of `holdfast up APP` in this directory. */
  brokers?: string;
  topicPrefix?: string;
  tenantId?: string;
  /** Full name of the tenant's own topic, if it has one in ingest.tenants. */
  tasksTopic?: string;
  /** The pods' ingest.control_topic. Default: HOLDFAST_INGEST_CONTROL_TOPIC. */
  controlTopic?: string;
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
  onActive?: "reject" | "cancel_previous";
  labels?: Record<string, string>;
  traceparent?: string;
}

export interface Submission<Out> {
  readonly taskId: string;
  /** Waits for the output. Throws TaskFailed, or a TimeoutError while the task continues. */
  result(options?: { timeout?: Duration }): Promise<Out>;
}

function locate(options: ClientOptions): { bootstrap: string; topic_prefix: string; control_topic?: string } {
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
  private readonly tasksTopic: string;
  private readonly controlTopic: string;
  private readonly kafka: Kafka;
  private readonly producer: Producer;
  private readonly reader: TopicReader;
  private readonly results: Results;
  private connected?: Promise<void>;

  constructor(options: ClientOptions = {}) {
    const stack = locate(options);
    const brokers = stack.bootstrap.split(/\s*,\s*/);
    this.tenantId = identifier("tenantId", options.tenantId ?? "default");
    this.prefix = options.topicPrefix ?? stack.topic_prefix;
    this.tasksTopic = options.tasksTopic ?? `${this.prefix}tasks`;
    this.controlTopic =
      (options.controlTopic ?? process.env.HOLDFAST_INGEST_CONTROL_TOPIC ?? stack.control_topic) || this.tasksTopic;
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
    this.reader = new TopicReader(this.kafka, `${this.prefix}results`);
    this.results = new Results(this.reader);
  }

  async close(): Promise<void> {
    await Promise.all([this.producer.disconnect(), this.reader.close()]);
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
    options: { signalId?: string; runId?: string } = {},
  ): Promise<void> {
    await this.send(taskId, {
      type: "signal",
      name: identifier("signal name", name),
      payload,
      run_id: options.runId,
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
    for await (const message of options.group ? this.readGroup(options.group) : this.readAll())
      yield* this.decode([message], options.taskId);
  }

  private async *readAll(): AsyncGenerator<KafkaMessage> {
    await this.connect();
    const cursor: Offsets = new Map();
    for (;;) {
      const reads = await this.reader.read(cursor);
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
            // Without heartbeats the group would expel a slow caller and deliver its event again.
            // A failure recurs in the heartbeat below, where KafkaJS handles it.
            const timer = setInterval(() => void heartbeat().catch(() => {}), HEARTBEAT_MS);
            if (open)
              await new Promise<void>((resolve) => {
                release = resolve;
                source.emit("message", message);
              });
            clearInterval(timer);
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
      .then(() => this.reader.connect())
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
      topic: fields.type ? this.controlTopic : this.tasksTopic,
      messages: [{ key, value, headers: traceparent ? { traceparent: String(traceparent) } : {} }],
    });
  }

  private async request<Out>(taskId: string, fields: object): Promise<Submission<Out>> {
    const requestId = randomUUID();
    await this.connect();
    const start = await this.reader.endOffsets();
    await this.send(taskId, { ...fields, request_id: requestId });
    return { taskId, result: (options) => this.result(taskId, options?.timeout, start, requestId) };
  }

  private decode(messages: KafkaMessage[], taskId?: string): ResultEvent[] {
    return messages
      .filter((message) => taskId === undefined || String(message.key) === taskId)
      .map((message) => parseEvent(String(message.value)))
      .filter((event) => event.tenant_id === this.tenantId);
  }

  /** Waits until the task's most recent run has ended. Without `start`, searches the whole topic. */
  private async result<Out>(taskId: string, timeout?: Duration, start?: Offsets, requestId?: string): Promise<Out> {
    const deadline = performance.now() + (optionalMs(timeout) ?? Infinity);
    await this.connect();
    const wait = new Wait(this.tenantId, taskId, deadline, new Map(start), requestId);
    this.results.add(wait);
    const event = await wait.ending;
    if (event.type !== "run.succeeded") {
      const failure = "failure" in event ? event.failure : undefined;
      throw new TaskFailed(taskId, event.type.split(".")[1] as TaskFailed["status"], failure ?? event.omitted);
    }
    if (!event.omitted) return event.output as Out;
    throw new HoldfastError(`the output was too large for Kafka; read it with: ${event.omitted.fetch}`);
  }
}
