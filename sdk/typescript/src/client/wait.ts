// One call of result(). The results topic and the HTTP API can both settle it.
import { ResultGone, TaskNotFound } from "../api.js";
import { warn } from "../errors.js";
import { parseEvent, type ResultEvent } from "../events.js";
import type { Message, Offsets } from "../kafka/reader.js";
import { MAX_TIMER_MS } from "../values/values.js";

const GRACE_MS = 1000;
const SEARCH_MS = 60_000;
const QUEUED_MS = 86_400_000;
const ENDS = ["run.succeeded", "run.failed", "run.cancelled"];

/** Whether it is `installation.replaced`. The partition's earlier events are those of another database. */
export function isTakeover(message: Message): boolean {
  return message.key === "" && message.submission !== undefined;
}

/** The record that a wait expects an answer to. */
export interface SentRequest {
  id: string;
  /** The events that it causes come later. */
  start: Offsets;
  /** The task may have other runs. The record was sent twice, and the duplicate's event names its own run. */
  replaces: boolean;
  /** Of a submission. Runs of other handlers are not its own, and may end before it is rejected. */
  handler?: string;
  /** The run that had ended before a retry. Its events may be published after the retry was sent. */
  retried?: string;
}

/** Settles with the event that ends the task's most recent run, or that rejects the request. */
export class Wait {
  private readonly outcome = Promise.withResolvers<ResultEvent>();
  readonly ending = this.outcome.promise;
  done = false;
  start: Offsets;
  /** The run that holdfast named when it reported the request as a duplicate. */
  runId?: string;
  /** The partitions on which the task has events. */
  readonly partitions = new Set<number>();
  /** Whether a run that has ended came from this request. Undefined until an event has said so. */
  private startedRun?: boolean;
  private timer?: NodeJS.Timeout;
  private readonly deadline: number;
  private limit?: { at: number; error: () => Error };
  /** By partition, or by run if the request replaces one. */
  private readonly events = new Map<number | string | undefined, ResultEvent>();

  constructor(
    private readonly tenantId: string,
    readonly taskId: string,
    timeoutMs: number | undefined,
    public request?: SentRequest,
  ) {
    this.start = new Map(request?.start);
    this.deadline = performance.now() + (timeoutMs ?? Infinity);
    if (timeoutMs !== undefined) this.arm();
  }

  /** The deadline is checked after each look at the task, so that a short one still finds it. This covers an outage. */
  private arm(): void {
    const left = this.deadline + GRACE_MS - performance.now();
    this.timer = setTimeout(() => (left > MAX_TIMER_MS ? this.arm() : this.expire()), Math.min(left, MAX_TIMER_MS));
  }

  get leftMs(): number {
    return this.deadline - performance.now();
  }

  /** The performance.now() from which decide() or expire() can end the wait without a new event. */
  get dueAt(): number {
    return Math.min(this.deadline, this.limit?.at ?? Infinity);
  }

  resolve(event: ResultEvent): void {
    this.finish();
    this.outcome.resolve(event);
  }

  reject(error: unknown): void {
    this.finish();
    this.outcome.reject(error);
  }

  private finish(): void {
    this.done = true;
    clearTimeout(this.timer);
  }

  /** Rejects the wait if its time is up. */
  expire(): void {
    if (this.leftMs <= 0) this.reject(new DOMException(`task "${this.taskId}" has not finished`, "TimeoutError"));
  }

  /**
   * Prepares a search of the whole topic. Kafka alone cannot tell a queued task from an unknown or expired one,
   * so a search that has no timeout and finds no event is given up.
   */
  search(hasEnded: boolean): void {
    const task = `task "${this.taskId}"`;
    const giveUp = (ms: number, error: () => Error) => (this.limit = { at: performance.now() + ms, error });
    const advice = "pass a timeout to wait longer, or give the client the HTTP API";
    this.request = undefined;
    this.start = new Map();
    if (hasEnded) {
      const problem =
        "has ended, but the API withholds its result (a mask or a viewer token) and Kafka does not have it";
      giveUp(SEARCH_MS, () => new ResultGone(`${task} ${problem}`));
    } else if (this.deadline < Infinity) {
      return;
    } else if (this.runId) {
      const created = parseInt(this.runId.replace("-", "").slice(0, 12), 16); // UUIDv7
      const problem = "is over a day old and has no event in Kafka: its result has expired, or it is still queued";
      giveUp(
        Math.max(SEARCH_MS, created + QUEUED_MS - Date.now()),
        () => new ResultGone(`${task} ${problem}; ${advice}`),
      );
    } else {
      const problem = "has had no event in Kafka for a minute: it is unknown, expired or still queued";
      giveUp(SEARCH_MS, () => new TaskNotFound(`${task} ${problem}; ${advice}`));
    }
  }

  see(message: Message): void {
    const { partition, offset } = message;
    if (offset < (this.start.get(partition) ?? 0n)) return;
    this.start.set(partition, offset + 1n);
    if (isTakeover(message)) {
      this.events.delete(partition);
      return;
    }
    const event = parseEvent(message.value);
    if (event.tenant_id !== this.tenantId) return;
    const { request } = this;
    if (event.type === "submission.duplicate") {
      if (!request || event.submission?.request_id !== request.id) return;
      if (!request.replaces && !this.runId)
        warn(`the submission is a duplicate; task "${this.taskId}" already has run ${event.run_id}`);
      this.runId = event.run_id;
    } else if (event.type === "submission.rejected") {
      if (request && !event.omitted && event.failure.request_id === request.id) this.resolve(event);
    } else if (event.type.startsWith("run.")) {
      if (request?.handler && message.handler && message.handler !== request.handler) return;
      if (request?.retried && event.run_id === request.retried) return;
      if (message.submission) this.startedRun ||= message.submission === request?.id;
      this.partitions.add(partition);
      this.events.set(request?.replaces ? event.run_id : partition, event);
    }
  }

  private lastLink(): ResultEvent | undefined {
    let event = this.events.get(this.runId);
    while (event?.type === "run.continued" && this.events.has(event.continued_as)) event = this.events.get(event.continued_as);
    return event;
  }

  /** Called when every event so far has been seen. Returns true if the request has joined a task from before `start`. */
  decide(): boolean {
    // The submission may yet be refused for its input.
    if (this.request?.handler && this.startedRun === false && !this.runId) return false;
    const latest = this.request?.replaces
      ? this.lastLink()
      : [...this.events.values()].sort((a, b) => Date.parse(a.time) - Date.parse(b.time)).at(-1);
    if (latest && ENDS.includes(latest.type)) this.resolve(latest);
    else if (!latest && this.limit && performance.now() > this.limit.at) this.reject(this.limit.error());
    return !latest && this.request?.replaces === false && this.runId !== undefined;
  }
}
