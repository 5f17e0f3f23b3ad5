// The table holdfast_tool_results, which has the outcome of each call of a transactional tool.
import { describe, Fail, NotSent, warn } from "../errors.js";
import { parse, stringify } from "../json.js";
import { performance } from "../timers.js";
import { inTransaction, type Pool, type Queryable } from "./connection.js";

export type Reply = [verb: string, body: unknown];

const BATCH = 1000;
const CLEAN_MS = 60_000;
// Even with IF NOT EXISTS, a second CREATE INDEX would wait for every tool that has begun meanwhile.
const CREATE = `DO $$ BEGIN
  PERFORM pg_advisory_xact_lock(hashtextextended('holdfast_tool_results', 0));
  CREATE TABLE holdfast_tool_results (key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL);
  CREATE INDEX holdfast_tool_results_expires_at ON holdfast_tool_results (expires_at);
  EXCEPTION WHEN duplicate_table THEN NULL; END $$`;
const LOCK = `
  SELECT set_config('idle_in_transaction_session_timeout', $2, true),
         CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END
   WHERE pg_try_advisory_xact_lock(hashtextextended('holdfast ' || $1::text, 0))`;
const INSERT = `
  INSERT INTO holdfast_tool_results (key, expires_at) VALUES ($1, now() + $2 * interval '1 millisecond')
  ON CONFLICT (key) DO NOTHING`;
const CLEAN = `
  DELETE FROM holdfast_tool_results
   WHERE key IN (SELECT key FROM holdfast_tool_results WHERE expires_at < now() LIMIT ${BATCH} FOR UPDATE SKIP LOCKED)`;

const ended = () =>
  new Fail("the function ended its own transaction; some of its writes may be committed", { reason: "invalid_use" });

export class Results {
  exists = false;
  private cleanAt = 0;

  constructor(readonly pool: Pool) {}

  /** If the table exists, the role needs no CREATE privilege. */
  async create(): Promise<void> {
    if (this.exists) return;
    await inTransaction(this.pool, async (client) => {
      const missing = await client.query("SELECT WHERE to_regclass('holdfast_tool_results') IS NULL");
      if (missing.rowCount) await client.query(CREATE);
    });
    this.exists = true;
  }

  /**
   * Returns the stored reply, or reserves the key until the transaction ends. Throws NotSent if it is reserved.
   * The server ends a transaction that is idle for `idleMs`, so a host that has vanished does not keep the key.
   */
  async claim(client: Queryable, key: string, keepMs: number, idleMs: number): Promise<Reply | undefined> {
    if (!(await client.query(LOCK, [key, String(idleMs)])).rowCount)
      throw new NotSent("another attempt of this call is still in its transaction");
    if ((await client.query(INSERT, [key, keepMs])).rowCount) return undefined;
    const { rows } = await client.query("SELECT outcome, result FROM holdfast_tool_results WHERE key = $1", [key]);
    if (rows[0].outcome === null) return ["rejected_again", describe(ended())];
    return [rows[0].outcome === "succeeded" ? "succeeded" : "rejected_again", parse(rows[0].result)];
  }

  async store(client: Queryable, key: string, outcome: "succeeded" | "rejected", body: unknown): Promise<void> {
    const update = "UPDATE holdfast_tool_results SET outcome = $2, result = $3 WHERE key = $1 AND outcome IS NULL";
    if (!(await client.query(update, [key, outcome, stringify(body)])).rowCount) throw ended();
  }

  /** Deletes a batch of expired rows, if that is due. Never throws. */
  async clean(): Promise<void> {
    if (performance.now() < this.cleanAt) return;
    this.cleanAt = performance.now() + CLEAN_MS;
    try {
      if ((await inTransaction(this.pool, (client) => client.query(CLEAN))).rowCount === BATCH) this.cleanAt = 0;
    } catch (error) {
      warn("cannot delete the expired rows of holdfast_tool_results:", error);
    }
  }
}
