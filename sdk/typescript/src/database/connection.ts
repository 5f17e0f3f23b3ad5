// Transactions on a pool of node-postgres. Only its shape is used, so the SDK does not depend on it.
import type { Database } from "./adapter.js";
import { AFTER_RETURN, Confinement, guard } from "./confinement.js";

/** A client of node-postgres. */
export interface Queryable {
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- as in node-postgres
  query<Row = any>(text: string, values?: unknown[]): Promise<{ rows: Row[]; rowCount: number | null }>;
}

interface PooledClient extends Queryable {
  release(destroy?: boolean): void;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
}

/** A Pool of node-postgres. */
export interface Pool {
  readonly totalCount: number;
  connect(): Promise<PooledClient>;
}

/** The type of a pool's clients. The second signature is the callback form of node-postgres. */
export type ClientOf<P> = P extends { connect(): Promise<infer C>; connect(callback: never): void }
  ? unknown extends C
    ? Queryable
    : C
  : Queryable;

const QUOTED = /--.*|\/\*[^]*?\*\/|\bE'(?:[^'\\]|\\[^])*'|'[^']*'|"[^"]*"|(\$[a-z_]*\$)[^]*?\1/gi;
const ENDS_TRANSACTION = /(^|;)\s*(COMMIT|END|ABORT|ROLLBACK(?!(\s+\w+)?\s+TO\b))\b/i;

export function checkStatement(tool: Confinement, sql: string): void {
  if (ENDS_TRANSACTION.test(sql.replace(QUOTED, " "))) tool.refuse("cannot end its transaction; return, or throw Rejected");
}

export function isPool(value: unknown): value is Pool {
  return typeof (value as Pool | undefined)?.totalCount === "number";
}

export function poolDatabase(pool: Pool): Database<Queryable> {
  return {
    transaction: (work) => inTransaction(pool, work),
    client: (client) => client,
    lend: (client, work) => lend(pool, client, work),
  };
}

/** Commits after `work`, or rolls back if it throws. */
async function inTransaction<T>(pool: Pool, work: (client: Queryable) => Promise<T>): Promise<T> {
  const client = await pool.connect();
  let broken = false;
  const onError = () => void (broken = true); // without a listener, a lost connection would end the process
  client.on("error", onError);
  try {
    await client.query("BEGIN");
    const result = await work(client);
    await client.query("COMMIT");
    return result;
  } catch (error) {
    await client.query("ROLLBACK").catch(onError);
    throw error;
  } finally {
    if (!broken) client.off("error", onError);
    client.release(broken);
  }
}

/** Calls `work` with a client that cannot end the transaction, and that is useless afterwards. It cannot use `pool`. */
function lend(pool: Pool, client: Queryable, work: (transaction: Queryable) => unknown): Promise<unknown> {
  const tool = new Confinement([pool]);
  const query = (...args: [string | { text?: string }, ...unknown[]]) => {
    if (tool.over) tool.refuse(AFTER_RETURN);
    checkStatement(tool, typeof args[0] === "string" ? args[0] : (args[0]?.text ?? ""));
    return Reflect.apply(client.query, client, args);
  };
  const release = () => tool.refuse("cannot release its connection");
  const guards = new Map<unknown, unknown>(Object.entries({ query, release, end: release }));
  const transaction = new Proxy(client, { get: (target, name) => guards.get(name) ?? Reflect.get(target, name) });
  guard(pool, ["connect"]); // its query() goes through that too
  return tool.run(() => work(transaction));
}
