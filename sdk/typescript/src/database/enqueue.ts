// Submits a task in the application's own transaction.
import { types } from "node:util";
import { newId } from "../client/ids.js";
import type { Task } from "../app.js";
import type { SubmitOptions } from "../client.js";
import { Fail, HoldfastError } from "../errors.js";
import { stringify } from "../values/json.js";
import { scope } from "../run/scope.js";
import { plainInput, snakeCase } from "../values/values.js";
import { errorCodes, select, type SqlClient } from "./adapter.js";
import { type AnyTransaction, clientOf } from "./libraries.js";

export interface EnqueueOptions extends Omit<SubmitOptions, "onActive" | "dedup"> {
  tenantId?: string;
  /** The schema of holdfast's functions. Default "holdfast_v1". */
  schema?: string;
  /** As for a Client. */
  preserveTypes?: boolean;
}

/** A task that exists once the transaction commits. client.task(taskId) then gives its result. */
export interface Enqueued {
  taskId: string;
  runId: string;
}

const OPTION = /^(tenantId|priority|maxAttempts|notBefore|deadline|concurrencyKey|concurrencyLimit|labels|traceparent)$/;
const ELSEWHERE =
  "holdfast is not installed in this database; enqueue() needs your tables and holdfast's schema in one PostgreSQL " +
  "database. Otherwise use client.submit()";
const PROBLEMS: Record<string, string> = {
  "3F000": ELSEWHERE,
  "42883": ELSEWHERE,
  "42501": "this database role may not enqueue tasks; run GRANT holdfast_submitter TO the role",
};

const TYPES: Record<string, string> = {
  input: "jsonb",
  labels: "jsonb",
  priority: "integer",
  max_attempts: "integer",
  concurrency_limit: "integer",
  not_before: "timestamptz",
  deadline: "timestamptz",
};

/** The arguments of the SQL function. All are text, because the libraries convert other types in different ways. */
export type Values = Record<string, string> & Record<"handler" | "task_id" | "input", string>;

/** The last one takes the tasks of a test, and returns the run ID. */
export const recorders: ((client: SqlClient, values: Values) => Promise<string>)[] = [];

function text(value: unknown): string {
  return types.isDate(value) ? value.toISOString() : typeof value === "string" ? value : stringify(value);
}

/**
 * Submits a task in a transaction of node-postgres, Drizzle or Prisma, so that it exists only if that commits. Never commits.
 * Throws TypeError for an input that cannot be stored, HoldfastError if holdfast or the privilege is missing in the
 * client's database, and the driver's error if the database refuses an option or does not know the handler.
 */
export async function enqueue<In>(
  transaction: AnyTransaction,
  task: Task<In, unknown> | string,
  input?: NoInfer<In>,
  options: EnqueueOptions = {},
): Promise<Enqueued> {
  const { schema = "holdfast_v1", taskId = newId(), preserveTypes, ...others } = options;
  const client = clientOf(transaction);
  if (scope.getStore()?.run && !options.taskId) {
    const detail = "enqueue() in a task function would repeat on replay; use ctx.spawn(), or give it a fixed taskId";
    throw new Fail(detail, { reason: "invalid_use" });
  }
  if (!/^[a-z_][a-z0-9_]{0,62}$/.test(schema)) throw new RangeError(`schema "${schema}" must be a lower-case SQL identifier`);
  const unknown = Object.keys(others).find((name) => !OPTION.test(name));
  if (unknown) throw new TypeError(`enqueue() has no option ${unknown}`);
  const handler = typeof task === "string" ? task : task.name;
  const all = snakeCase({ ...others, taskId, handler, input: stringify(plainInput(task, input, preserveTypes)) });
  const given = Object.entries(all).flatMap(([name, value]) => (value == null ? [] : [[name, text(value)] as const]));
  const record = recorders.at(-1);
  if (record) return { taskId, runId: await record(client, Object.fromEntries(given) as Values) };
  const parameters = given.map(([name], i) => `${name} => $${i + 1}::text::${TYPES[name] ?? "text"}`);
  const sql = `SELECT "${schema}".enqueue(${parameters.join(", ")})::text AS id`;
  try {
    const [row] = await select<{ id: string }>(client, sql, ...given.map(([, value]) => value));
    return { taskId, runId: row!.id };
  } catch (cause) {
    const problem = errorCodes(cause).map((code) => PROBLEMS[code]).find(Boolean);
    throw problem ? new HoldfastError(problem, { cause }) : cause;
  }
}
