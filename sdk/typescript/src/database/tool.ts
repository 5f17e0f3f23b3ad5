// One attempt of a transactional tool (sdk/worker-protocol.md, "Transactional tools").
import type { Operation, Schema, Tool, ToolOptions } from "../app.js";
import { causeOf, describe, Fail, NotSent, Rejected, warn } from "../errors.js";
import { parseChecked, stringify } from "../json.js";
import type { Invocation } from "../protocol.js";
import { report } from "../sentry.js";
import { type Duration, encode, isObject } from "../values.js";
import { inTransaction, lend, type Pool, type Queryable } from "./connection.js";
import { type Reply, Results } from "./results.js";

export interface TransactionalToolOptions<In> {
  /** From this attempt on, an error fails the call. Default 5. */
  maxAttempts?: number;
  /** How long a call can be resent, and so how long its result is kept. Default "7d". */
  retention?: Duration;
  /** Calls at a time on each pod. Default 8, because each takes a connection from the application's pool. */
  maxInFlight?: number;
  timeout?: Duration;
  input?: Schema<unknown>;
  compensate?: ToolOptions<In>["compensate"];
  approval?: "none" | "required";
  approvalTimeout?: Duration;
  maxInFlightTotal?: number;
  maxResponseBytes?: number;
  ratePerS?: number;
  rateBurst?: number;
  escalateAfterMs?: number;
}

type Call = Invocation & { retention_ms?: number; max_response_bytes?: number };

const RESERVED = /^(capability|lookup|query|replays|absent|key)/;
const MARGIN_MS = 86_400_000; // a row outlives the time in which the ledger resends its key
const MAX_DELAY_MS = 3_600_000; // less than the margin, so that a frozen process cannot outlive the row
const MIN_IDLE_MS = 60_000;
const RESPONSE_BYTES = 16 * 1024 * 1024; // the default of max_response_bytes
const CONFLICTS: unknown[] = ["40001", "40P01"]; // serialization failure and deadlock

interface Transactional {
  results: Results;
  maxAttempts: number;
  run: (op: Operation, transaction: never, request: never) => unknown;
}

/** By a tool's `run`, so that a function which replaces it in a test is an ordinary tool. */
export const transactional = new WeakMap<Tool["run"], Transactional>();

/** Returns the arguments for App.tool(). */
export function declare(
  name: string,
  pool: Pool,
  { maxAttempts = 5, retention = "7d", maxInFlight = 8, ...options }: TransactionalToolOptions<never>,
  run: Transactional["run"],
): [ToolOptions<never>, Tool["run"]] {
  if (typeof pool?.totalCount !== "number") throw new TypeError(`tool ${name} needs a Pool of node-postgres`);
  if (!Number.isInteger(maxAttempts) || maxAttempts < 1 || maxAttempts > 1000)
    throw new RangeError(`maxAttempts must be an integer from 1 to 1000, not ${maxAttempts}`);
  const reserved = Object.keys(options).find((option) => RESERVED.test(option));
  if (reserved) throw new TypeError(`a transactional tool has no option ${reserved}`);
  const direct = () => {
    throw new TypeError(`tool ${name} is transactional, so only ctx.call() can run it`);
  };
  transactional.set(direct, { results: new Results(pool), maxAttempts, run });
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
    const { results, run } = this.shared;
    let entered = false;
    try {
      await results.create();
      this.reply = await inTransaction<Reply>(results.pool, async (client) => {
        const stored = await this.claim(client);
        if (stored) return stored;
        entered = true;
        const result = this.encode(await lend(results.pool, client, (transaction) => run(op, transaction as never, request)));
        await results.store(client, op.key, "succeeded", result);
        return ["succeeded", result];
      });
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

  private async claim(client: Queryable): Promise<Reply | undefined> {
    const { call, tool } = this;
    const keepMs = Math.max(call.retention_ms ?? 0, Number(tool.options.retention_ms)) + MARGIN_MS;
    const idleMs = Math.max(Number(tool.options.timeout_ms ?? 0), MIN_IDLE_MS);
    const stored = await this.shared.results.claim(client, call.key, keepMs, idleMs);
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
    const conflict = [error, causeOf(error)].some((it) => isObject(it) && CONFLICTS.includes(it.code));
    return !conflict && !(error instanceof NotSent) && this.call.attempt >= this.shared.maxAttempts;
  }

  /** A commit that threw may have happened. A stored failure keeps every other attempt from applying the call. */
  private async resolve(error: unknown): Promise<Reply> {
    const { results } = this.shared;
    try {
      return await inTransaction<Reply>(results.pool, async (client) => {
        const stored = await this.claim(client);
        if (stored) return stored;
        if (!this.isFinal(error)) {
          await client.query("DELETE FROM holdfast_tool_results WHERE key = $1", [this.call.key]);
          return notSent(error);
        }
        let failure = describe(error);
        if (Buffer.byteLength(stringify(failure)) > this.maxBytes)
          failure = { reason: failure.reason, detail: String(failure.detail).slice(0, this.maxBytes / 10) };
        await results.store(client, this.call.key, "rejected", failure);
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
    if (fate) report(error, this.call);
  }
}
