// The table holdfast_tool_results, which has the outcome of each call of a transactional tool.
import { describe, Fail, NotSent, warn } from "../errors.js";
import { parse, stringify } from "../values/json.js";
import { performance } from "../run/timers.js";
import { type Database, errorCodes, select, type SqlClient } from "./adapter.js";
import { unconfined } from "./confinement.js";

export type Reply = [verb: string, body: unknown];

const BATCH = 1000;
const CLEAN_MS = 60_000;
// If the table exists, the role needs no CREATE privilege. Migration tools leave another schema alone.
// Even with IF NOT EXISTS, a second CREATE INDEX would wait for every tool that has begun meanwhile.
const CREATE = `DO $$ BEGIN
  IF to_regclass('holdfast_tool_results') IS NOT NULL THEN RETURN; END IF;
  BEGIN
    IF to_regclass('holdfast_sdk.holdfast_tool_results') IS NOT NULL THEN RETURN; END IF;
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast_tool_results', 0));
    IF to_regnamespace('holdfast_sdk') IS NULL THEN CREATE SCHEMA holdfast_sdk; END IF;
    CREATE TABLE holdfast_sdk.holdfast_tool_results (
      key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL);
    CREATE INDEX holdfast_tool_results_expires_at ON holdfast_sdk.holdfast_tool_results (expires_at);
  EXCEPTION WHEN insufficient_privilege THEN
    CREATE TABLE holdfast_tool_results (
      key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL);
    CREATE INDEX holdfast_tool_results_expires_at ON holdfast_tool_results (expires_at);
  END;
  EXCEPTION WHEN duplicate_table OR duplicate_schema OR duplicate_object OR unique_violation THEN NULL; END $$`;
const LOCATE = `SELECT concat(json_build_object(
  'visible', (pg_identify_object(to_regclass('pg_class'), to_regclass('holdfast_tool_results'), 0)).identity,
  'own', CASE WHEN has_schema_privilege(to_regnamespace('holdfast_sdk'), 'USAGE')
              THEN to_regclass('holdfast_sdk.holdfast_tool_results') END IS NOT NULL,
  'read_only', current_setting('transaction_read_only') = 'on',
  'role', current_setting('role'))) AS found`;
const LOCK = `
  SELECT set_config('idle_in_transaction_session_timeout', $2, true),
         CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END
   WHERE pg_try_advisory_xact_lock(hashtextextended('holdfast ' || $1::text, 0))`;
// Every pool discards a connection that the server has ended, and a new one can reach the primary.
const DISCARD = "SELECT set_config('role', 'none', true) || pg_terminate_backend(pg_backend_pid())";
const MAX_DISCARDS = 10; // for each transaction; the usual size of a pool
const OWN = "holdfast_sdk.holdfast_tool_results";
const SET_ROLE = "SELECT set_config('role', $1, true)";
const NO_COMMIT = "a transactional tool cannot commit";

const ended = () =>
  new Fail("the function ended its own transaction; some of its writes may be committed", { reason: "invalid_use" });

/** The table as a transaction found it, before the tool's function could change the search path or the role. */
export class Table {
  readonly name: string;

  constructor(
    readonly client: SqlClient,
    private readonly found: { visible: string | null; own: boolean; role: string },
  ) {
    this.name = found.visible ?? OWN; // workers of 0.4.0 use the one on the search path
  }

  /**
   * Returns the stored reply, or reserves the key until the transaction ends. Throws NotSent if it is reserved.
   * The server ends a transaction that is idle for `idleMs`, so a host that has vanished does not keep the key.
   */
  async claim(key: string, keepMs: number, idleMs: number): Promise<Reply | undefined> {
    const { client, name } = this;
    if (!(await select(client, LOCK, key, String(idleMs))).length)
      throw new NotSent("another attempt of this call is still in its transaction");
    if (this.found.own && name !== OWN) {
      const copy = `INSERT INTO ${name} (key, outcome, result, expires_at) SELECT * FROM ${OWN} WHERE key = $1`;
      await select(client, `${copy} ON CONFLICT DO NOTHING`, key);
    }
    const insert = `INSERT INTO ${name} (key, expires_at) VALUES ($1, now() + $2::text::float8 * interval '1 ms')`;
    if ((await select(client, `${insert} ON CONFLICT (key) DO NOTHING RETURNING key`, key, String(keepMs))).length) return undefined;
    const { outcome, result } = (await this.read(key))!;
    if (outcome === null) return ["rejected_again", describe(ended())];
    return [outcome === "succeeded" ? "succeeded" : "rejected_again", parse(result)];
  }

  async read(key: string): Promise<{ outcome: string | null; result: string } | undefined> {
    return (await select<never>(this.client, `SELECT outcome, result FROM ${this.name} WHERE key = $1`, key))[0];
  }

  /** Makes any COMMIT fail, however it is sent: PostgreSQL evaluates a held cursor then, and this one raises. */
  async refusingCommit(work: () => unknown): Promise<unknown> {
    await select(this.client, `DECLARE holdfast_guard CURSOR WITH HOLD FOR SELECT current_setting('${NO_COMMIT}')`);
    try {
      const result = await work();
      await select(this.client, "CLOSE holdfast_guard").catch((error: unknown) => {
        throw errorCodes(error).includes("34000") ? ended() : error;
      });
      return result;
    } catch (error) {
      const refused = error instanceof Error && error.message.includes(NO_COMMIT);
      throw refused ? new Fail(`${NO_COMMIT}; return instead`, { reason: "invalid_use" }) : error;
    }
  }

  async store(key: string, outcome: "succeeded" | "rejected", body: unknown): Promise<void> {
    const { client, found } = this;
    const { role } = (await select<{ role: string }>(client, "SELECT current_setting('role') AS role"))[0]!;
    if (role !== found.role) await select(client, SET_ROLE, found.role);
    const update = `UPDATE ${this.name} SET outcome = $2, result = $3 WHERE key = $1 AND outcome IS NULL RETURNING key`;
    if (!(await select(client, update, key, outcome, stringify(body))).length) throw ended();
    if (role !== found.role) await select(client, SET_ROLE, role); // for deferred triggers
  }

  async release(key: string): Promise<void> {
    await select(this.client, `DELETE FROM ${this.name} WHERE key = $1`, key);
  }
}

export class Results {
  exists = false;
  private cleanAt = 0;

  constructor(readonly database: Database) {}

  async create(): Promise<void> {
    if (!this.exists) await this.transaction(({ client }) => select(client, CREATE));
    this.exists = true;
  }

  async transaction<T>(work: (table: Table, transaction: unknown) => Promise<T>, isolationLevel?: string): Promise<T> {
    for (let discards = 1; ; discards++) {
      let readOnly: NotSent | undefined; // a library may throw the error of its rollback instead
      try {
        return await unconfined(() =>
          this.database.transaction(async (transaction) => {
            const client = this.database.client(transaction);
            if (isolationLevel) await select(client, `SET TRANSACTION ISOLATION LEVEL ${isolationLevel}`);
            const found = JSON.parse((await select<{ found: string }>(client, LOCATE))[0]!.found);
            if (!found.read_only) return work(new Table(client, found), transaction);
            readOnly = new NotSent("the database server is read-only; the connection was discarded");
            await select(client, DISCARD);
            throw readOnly;
          }),
        );
      } catch (error) {
        if (!readOnly || discards === MAX_DISCARDS) throw readOnly ?? error;
      }
    }
  }

  /** Deletes a batch of expired rows, if that is due. Never throws. */
  async clean(): Promise<void> {
    if (performance.now() < this.cleanAt) return;
    this.cleanAt = performance.now() + CLEAN_MS;
    try {
      const deleted = await this.transaction(({ client, name }) => {
        const expired = `SELECT key FROM ${name} WHERE expires_at < now() LIMIT ${BATCH} FOR UPDATE SKIP LOCKED`;
        return select(client, `DELETE FROM ${name} WHERE key IN (${expired}) RETURNING outcome`);
      });
      if (deleted.length === BATCH) this.cleanAt = 0;
    } catch (error) {
      warn("cannot delete the expired rows of holdfast_tool_results:", error);
    }
  }
}
