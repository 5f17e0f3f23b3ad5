// Asks the HTTP API about waits for earlier tasks, whose events would have to be searched for in Kafka.
import { type Api, ApiError, TaskNotFound } from "../api.js";
import { HoldfastError } from "../errors.js";
import type { ResultEvent } from "../events.js";
import type { Wait } from "./wait.js";

const NOT_FOUND_MS = 5000; // another process may have submitted the task a moment ago
const MIN_PAUSE_MS = 125;
const MAX_PAUSE_MS = 8000;
const MAX_RUNS = 50; // of one request
const SHARE_MS = 5; // timers for the same time fire a little apart
const MAX_CHECKS = 3; // leaves a connection free for status()

interface Poll {
  wait: Wait;
  began: number;
}

/** The pause doubles with age. Each is a multiple of the shorter ones, so polls fall due together. */
function nextTime({ wait, began }: Poll, now: number): number {
  let pause = MIN_PAUSE_MS;
  while (pause < MAX_PAUSE_MS && 2 * pause <= (now - began) / 4) pause *= 2;
  return Math.min((Math.floor(now / pause) + 1) * pause, now + Math.max(0, wait.leftMs));
}

/** A task is looked up when a wait begins, and when its run has ended. In between, runs share their requests. */
export class Poller {
  /** By task. The waits for one task share each answer. */
  private readonly polls = new Map<string, Set<Poll>>();
  private readonly timers = new Map<string, NodeJS.Timeout>();
  /** A first request goes before repeated ones, so a web request does not queue behind long waits. */
  private readonly first = new Set<string>();
  private readonly repeated = new Set<string>();
  /** By task, its latest run while that is open, and those of them that are due. */
  private readonly runs = new Map<string, string>();
  private readonly dueRuns = new Map<string, string>();
  private sharing?: NodeJS.Timeout;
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
    for (const byTask of [this.polls, this.timers, this.first, this.repeated, this.runs, this.dueRuns])
      byTask.delete(taskId);
  }

  private next(): void {
    while (this.checks < MAX_CHECKS) {
      const [taskId] = this.first.size ? this.first : this.repeated;
      if (taskId === undefined && (this.sharing || !this.dueRuns.size)) return;
      this.checks++;
      void (taskId === undefined ? this.checkRuns() : this.lookUp(taskId)).finally(() => {
        this.checks--;
        this.next();
      });
    }
  }

  private schedule(taskId: string): void {
    clearTimeout(this.timers.get(taskId));
    if (!this.polls.has(taskId)) return;
    const now = performance.now();
    let due = Infinity;
    for (const poll of this.polls.get(taskId)!) due = Math.min(due, nextTime(poll, now));
    this.timers.set(taskId, setTimeout(() => this.fallDue(taskId), Math.ceil(due - now) + 1));
  }

  private fallDue(taskId: string): void {
    const runId = this.runs.get(taskId);
    if (runId) this.dueRuns.set(taskId, runId);
    else this.repeated.add(taskId);
    this.sharing ??= setTimeout(() => {
      this.sharing = undefined;
      this.next();
    }, SHARE_MS);
  }

  private async checkRuns(): Promise<void> {
    const due = this.dueRuns.entries().take(MAX_RUNS).toArray();
    for (const [taskId] of due) this.dueRuns.delete(taskId);
    // After an error, the lookups decide what becomes of each wait.
    const open = await this.api.openRuns(due.map(([, runId]) => runId)).catch(() => new Set<string>());
    for (const [taskId, runId] of due) {
      if (open.has(runId)) {
        for (const { wait } of this.polls.get(taskId) ?? []) wait.expire();
        this.schedule(taskId);
      } else if (this.polls.has(taskId)) {
        this.repeated.add(taskId); // a retry or continuation may have followed the run
      }
    }
  }

  private async lookUp(taskId: string): Promise<void> {
    for (const byTask of [this.first, this.repeated, this.runs, this.dueRuns]) byTask.delete(taskId);
    const polls = [...this.polls.get(taskId)!];
    let event: ResultEvent | undefined;
    let hasEnded = false;
    let error: unknown;
    try {
      const run = await this.api.latest(taskId);
      hasEnded = run.status !== "pending" && run.status !== "running";
      if (hasEnded) event = await this.api.ending(run);
      else if (this.polls.has(taskId)) this.runs.set(taskId, run.runId);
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
    this.schedule(taskId);
  }
}
