// Records the tasks that a test enqueues, and runs them in the test runner.
import { randomUUID } from "node:crypto";
import { select, type SqlClient } from "../database/adapter.js";
import { recorders, type Values } from "../database/enqueue.js";
import { type AnyDatabase, databaseOf } from "../database/libraries.js";
import { Results } from "../database/results.js";
import { parse } from "../values/json.js";
import type { Runner, TestRun } from "../testing.js";
import { revive } from "../values/type-changes.js";

/** A task that the test has enqueued and not run yet. */
export interface EnqueuedTask {
  handler: string;
  taskId: string;
  input: unknown;
}

/** Until stop(), enqueue() only records its task, so the test's database needs no holdfast schema. */
export class Recorder {
  private readonly recorded: { key: string; runId: string; values: Values }[] = [];
  private readonly runIds = new Map<string, string>();
  private readonly started = new Set<string>();

  private constructor(
    private readonly runner: Runner,
    private readonly results?: Results,
    private readonly table?: string,
  ) {
    recorders.push(this.record);
  }

  /**
   * `database` is what transactionalTool() takes. With it, a task counts once its transaction has committed.
   * Without it, every task counts and no statement is sent.
   */
  static async start(runner: Runner, database?: AnyDatabase): Promise<Recorder> {
    const results = database && new Results(databaseOf(database, "the recorder"));
    await results?.create();
    return new Recorder(runner, results, await results?.transaction(async ({ name }) => name));
  }

  /** Lets enqueue() submit tasks again. */
  stop(): void {
    if (recorders.includes(this.record)) recorders.splice(recorders.indexOf(this.record), 1);
  }

  /** Returns the waiting tasks, oldest first. */
  async enqueued(): Promise<EnqueuedTask[]> {
    const waiting = [...(await this.waiting()).values()];
    return waiting.map(({ handler, task_id, input }) => ({ handler, taskId: task_id, input: revive(parse(input)) }));
  }

  /** Starts the waiting tasks, oldest first. Time skips to each `notBefore`. Tasks that they enqueue wait for the next call. */
  async runEnqueued(): Promise<TestRun[]> {
    const runs = [];
    for (const [runId, { handler, input, task_id, not_before, max_attempts }] of await this.waiting()) {
      this.started.add(runId);
      if (not_before) await this.runner.advance(Math.max(0, Date.parse(not_before) - this.runner.now.getTime()));
      runs.push(await this.runner.start(handler, revive(parse(input)), { taskId: task_id, maxAttempts: Number(max_attempts) || undefined }));
    }
    return runs;
  }

  /** A row of the result table commits or rolls back with the transaction. */
  private readonly record = async (client: SqlClient, values: Values): Promise<string> => {
    const key = randomUUID();
    const task = `${values.tenant_id ?? "default"} ${values.task_id}`;
    const runId = this.runIds.get(task) ?? key;
    this.runIds.set(task, runId);
    this.recorded.push({ key, runId, values });
    if (this.table) await select(client, `INSERT INTO ${this.table} (key, expires_at) VALUES ($1, now() + interval '1 day')`, key);
    return runId;
  };

  private async waiting(): Promise<Map<string, Values>> {
    const first = new Map<string, Values>();
    for (const { key, runId, values } of this.recorded) {
      if (this.started.has(runId) || first.has(runId)) continue;
      if (!this.results || (await this.results.transaction((table) => table.read(key)))) first.set(runId, values);
    }
    return first;
  }
}
