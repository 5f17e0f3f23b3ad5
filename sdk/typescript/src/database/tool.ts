// One attempt of a transactional tool (sdk/worker-protocol.md, "Transactional tools").
import { isReported, NO_LIMIT } from "../run/attempts.js";
import type { Operation, Tool, ToolOptions } from "../app.js";
import { causeOf, describe, Fail, NotSent, Rejected, warn } from "../errors.js";
import { parseChecked, stringify } from "../values/json.js";
import type { Invocation } from "../worker/protocol.js";
import { report } from "../worker/sentry.js";
import { type Duration, encode, isObject } from "../values/values.js";
import { errorCodes } from "./adapter.js";
import { type AnyDatabase, databaseOf } from "./libraries.js";
import { type Reply, Results, type Table } from "./results.js";

type Budget = "budget" | "totalBudget" | "keyBudget" | "budgetOf" | "budgetDefault" | "budgetOfResult" | "budgetPeriodMs" | "keyBy";
type Limit = "timeout" | "maxInFlightTotal" | "maxResponseBytes" | "ratePerS" | "rateBurst" | "escalateAfterMs" | "holdOnFailure";

export interface TransactionalToolOptions<In> extends Pick<ToolOptions<In>, Limit | Budget | "input" | "compensate" | "needsNoUndo" | "tenants" | "approval" | "approvalTimeout"> {
  /** From this attempt on, an error fails the call. Default: the limit of the run. */
  maxAttempts?: number;
  /** How long a call can be resent, and so how long its result is kept. Default "7d". */
  retention?: Duration;
  /** Calls at a time on each pod. Default 8, because each takes a connection from the application's pool. */
  maxInFlight?: number;
  /** Default: that of the connection. */
  isolationLevel?: (typeof ISOLATION_LEVELS)[number];
}

type Call = Invocation & { retention_ms?: number; max_response_bytes?: number; max_attempts?: number };

const RESERVED = /^(capability|lookup|query|replays|absent|key(?!By$|Budget$))/;
const MARGIN_MS = 86_400_000; // a row outlives the time in which the ledger resends its key
const MAX_DELAY_MS = 3_600_000; // less than the margin, so that a frozen process cannot outlive the row
const MIN_IDLE_MS = 60_000;
const RESPONSE_BYTES = 16 * 1024 * 1024; // the default of max_response_bytes
const CONFLICTS = ["40001", "40P01", "P2034"]; // serialization failure, deadlock, and Prisma's code for both
const ISOLATION_LEVELS = ["read committed", "repeatable read", "serializable"] as const;

interface Transactional {
  results: Results;
  maxAttempts?: number;
  isolationLevel?: string;
  run: (op: Operation, transaction: never, request: never) => unknown;
}

/** By a tool's `run`, so that a function which replaces it in a test is an ordinary tool. */
export const transactional = new WeakMap<Tool["run"], Transactional>();

/** Returns the arguments for App.tool(). */
export function declare(
  name: string,
  database: AnyDatabase,
  { maxAttempts, retention = "7d", maxInFlight = 8, isolationLevel, ...options }: TransactionalToolOptions<never>,
  run: Transactional["run"],
): [ToolOptions<never>, Tool["run"]] {
  const results = new Results(databaseOf(database, `tool ${name}`));
  if (isolationLevel !== undefined && !ISOLATION_LEVELS.includes(isolationLevel))
    throw new RangeError(`isolationLevel must be one of: ${ISOLATION_LEVELS.join(", ")}`);
  if (maxAttempts !== undefined && (!Number.isInteger(maxAttempts) || maxAttempts < 1 || maxAttempts > 1000))
    throw new RangeError(`maxAttempts must be an integer from 1 to 1000, not ${maxAttempts}`);
  const reserved = Object.keys(options).find((option) => RESERVED.test(option));
  if (reserved) throw new TypeError(`a transactional tool has no option ${reserved}`);
  const direct = () => {
    throw new TypeError(`tool ${name} is transactional, so only ctx.call() can run it`);
  };
  transactional.set(direct, { results, maxAttempts, isolationLevel, run });
  const keyed = { capability: "idempotency_key", replaysErrors: true, fixedRetention: true } as const;
  return [{ ...options, retention, maxInFlight, ...keyed }, direct];
}

function notSent(error: unknown): Reply {
  return ["not_sent", { detail: describe(error).detail, retry_after_ms: error instanceof NotSent ? error.retryAfterMs : 0 }];
}

export class Attempt {
  /** What the database proves. Middleware sees the function's result or error, but cannot change this. */
  reply: Reply = ["unknown", { detail: "the transaction has not ended" }];
  private readonly maxBytes: number;

  constructor(
    private readonly tool: Tool,
    private readonly shared: Transactional,
    private readonly call: Call,
  ) {
    this.maxBytes = call.max_response_bytes ?? Number(tool.options.max_response_bytes ?? RESPONSE_BYTES);
  }

  async run(op: Operation, request: never): Promise<unknown> {
    const { results, run, isolationLevel } = this.shared;
    let entered = false;
    try {
      await results.create();
      this.reply = await results.transaction<Reply>(async (table, transaction) => {
        const stored = await this.claim(table);
        if (stored) return stored;
        entered = true;
        const work = (lent: unknown) => run(op, lent as never, request);
        const result = this.encode(await table.refusingCommit(() => results.database.lend?.(transaction, work) ?? work(transaction)));
        await table.store(op.key, "succeeded", result);
        return ["succeeded", result];
      }, isolationLevel);
    } catch (error) {
      results.exists &&= entered;
      this.reply = entered ? await this.resolve(error) : notSent(error);
      this.log(error);
      if (this.reply[0] !== "succeeded") throw error;
    }
    await results.clean();
    if (this.reply[0] !== "succeeded") throw new Rejected("an earlier attempt was rejected", { replayed: true });
    return this.reply[1];
  }

  private async claim(table: Table): Promise<Reply | undefined> {
    const { call, tool } = this;
    const keepMs = Math.max(call.retention_ms ?? 0, Number(tool.options.retention_ms)) + MARGIN_MS;
    const idleMs = Math.max(Number(tool.options.timeout_ms ?? 0), MIN_IDLE_MS);
    const stored = await table.claim(call.key, keepMs, idleMs);
    if (!stored && Date.now() > call.start_before_ms + MAX_DELAY_MS)
      throw new NotSent("the call reached the database long after its deadline");
    return stored;
  }

  private encode(value: unknown): unknown {
    const what = `the result of ${this.tool.name}`;
    // `(op, tx) => tx.query(...)` returns the driver's result, which also holds its parsers.
    const isQueryResult = isObject(value) && "_parsers" in value && "rows" in value;
    const data = isQueryResult ? { command: value.command, rowCount: value.rowCount, rows: value.rows } : value;
    try {
      return parseChecked(encode(what, data, true, this.maxBytes, { what, preserve: this.tool.preserveTypes }));
    } catch (error) {
      throw new Fail((error as Error).message, { reason: "invalid_result" });
    }
  }

  private isFinal(error: unknown): boolean {
    if (error instanceof Rejected || error instanceof Fail) return true;
    const conflict = [error, causeOf(error)].flatMap((it) => errorCodes(it)).some((code) => CONFLICTS.includes(code));
    return !conflict && !(error instanceof NotSent) && this.call.attempt >= this.maxAttempts;
  }

  private get maxAttempts(): number {
    return this.shared.maxAttempts ?? this.call.max_attempts ?? NO_LIMIT;
  }

  /** A commit that threw may have happened. A stored failure keeps every other attempt from applying the call. */
  private async resolve(error: unknown): Promise<Reply> {
    const { results } = this.shared;
    try {
      return await results.transaction<Reply>(async (table) => {
        const stored = await this.claim(table);
        if (stored) return stored;
        if (!this.isFinal(error)) {
          await table.release(this.call.key);
          return notSent(error);
        }
        let failure = describe(error);
        if (Buffer.byteLength(stringify(failure)) > this.maxBytes)
          failure = { reason: failure.reason, detail: String(failure.detail).slice(0, this.maxBytes / 10) };
        await table.store(this.call.key, "rejected", failure);
        return ["rejected_again", failure];
      });
    } catch (second) {
      return ["unknown", { detail: describe(second).detail }];
    }
  }

  private log(error: unknown): void {
    if (error instanceof Rejected || error instanceof NotSent) return;
    const fate = { succeeded: "is committed", rejected_again: "has failed" }[this.reply[0]];
    warn(`tool ${this.tool.name} threw an error; ${this.call.operation_id} ${fate ?? "will be sent again"}:`, error);
    if (fate || (this.maxAttempts === NO_LIMIT && isReported(this.call.attempt, NO_LIMIT))) report(error, this.call);
  }
}
