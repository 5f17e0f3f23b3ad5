// Asks the HTTP API about waits for earlier tasks, whose events would have to be searched for in Kafka.
import { type Api, ApiError, TaskNotFound } from "../api.js";
import { HoldfastError } from "../errors.js";
import type { ResultEvent } from "../events.js";
import type { Wait } from "./wait.js";

const NOT_FOUND_MS = 5000; // another process may have submitted the task a moment ago
const MAX_PAUSE_MS = 10_000;
const MAX_CHECKS = 3; // leaves a connection free for status()

interface Poll {
  wait: Wait;
  began: number;
}

export class Poller {
  /** By task. The waits for one task share each answer. */
  private readonly polls = new Map<string, Set<Poll>>();
  private readonly timers = new Map<string, NodeJS.Timeout>();
  /** A first request goes before repeated ones, so a web request does not queue behind long waits. */
  private readonly first = new Set<string>();
  private readonly repeated = new Set<string>();
  private checks = 0;

  /** `search` hands a wait to Kafka. `hasEnded` says that the API withholds its result. */
  constructor(
    private readonly api: Api,
    private readonly search: (wait: Wait, hasEnded: boolean) => void,
    private readonly warn: (message: string) => void,
  ) {}

  add(wait: Wait): void {
    const polls = this.polls.get(wait.taskId) ?? new Set();
    const poll = { wait, began: performance.now() };
    this.polls.set(wait.taskId, polls.add(poll));
    const remove = () => this.remove(poll);
    wait.ending.then(remove, remove);
    this.first.add(wait.taskId);
    queueMicrotask(() => this.next());
  }

  close(): void {
    for (const polls of this.polls.values())
      for (const { wait } of polls) wait.reject(new HoldfastError("the client is closed"));
  }

  private remove(poll: Poll): void {
    const { taskId } = poll.wait;
    const polls = this.polls.get(taskId);
    if (!polls?.delete(poll) || polls.size) return;
    clearTimeout(this.timers.get(taskId));
    for (const byTask of [this.polls, this.timers, this.first, this.repeated]) byTask.delete(taskId);
  }

  private next(): void {
    while (this.checks < MAX_CHECKS) {
      const [taskId] = this.first.size ? this.first : this.repeated;
      if (taskId === undefined) return;
      this.first.delete(taskId);
      this.repeated.delete(taskId);
      this.checks++;
      void this.check(taskId, [...this.polls.get(taskId)!]).finally(() => {
        this.checks--;
        this.schedule(taskId);
        this.next();
      });
    }
  }

  private schedule(taskId: string): void {
    clearTimeout(this.timers.get(taskId));
    if (!this.polls.has(taskId)) return;
    let pause = MAX_PAUSE_MS;
    for (const { wait, began } of this.polls.get(taskId)!)
      pause = Math.min(pause, Math.max(100, (performance.now() - began) / 4), Math.max(0, wait.leftMs));
    const timer = setTimeout(() => {
      this.repeated.add(taskId);
      this.next();
    }, pause);
    this.timers.set(taskId, timer);
  }

  private async check(taskId: string, polls: Poll[]): Promise<void> {
    let event: ResultEvent | undefined;
    let hasEnded = false;
    let error: unknown;
    try {
      const run = await this.api.latest(taskId);
      hasEnded = run.status !== "pending" && run.status !== "running";
      if (hasEnded) event = await this.api.ending(run);
    } catch (thrown) {
      error = thrown;
    }
    const open = polls.filter((poll) => !poll.wait.done);
    if (error instanceof ApiError && open.length)
      this.warn(`reading task "${taskId}" from Kafka instead: ${error.message}`);
    for (const poll of open) {
      const { wait } = poll;
      const mayArrive = error instanceof TaskNotFound && performance.now() - poll.began < NOT_FOUND_MS;
      if (event) {
        wait.resolve(event);
      } else if (error instanceof ApiError || (hasEnded && !error)) {
        this.remove(poll);
        this.search(wait, hasEnded);
      } else if (error && !mayArrive) {
        wait.reject(error);
      } else {
        wait.expire();
      }
    }
  }
}
