// Transactions on a pool of node-postgres. Only its shape is used, so the SDK does not depend on it.
import { AsyncLocalStorage } from "node:async_hooks";
import { Fail } from "../errors.js";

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

/** Inside a tool's function: what to call before a pool gives out a connection. */
const beforeConnect = new AsyncLocalStorage<((pool: Pool) => void) | undefined>();
const guarded = new WeakSet<Pool>();

/** The pool's query() goes through connect() too. */
function guard(pool: Pool): void {
  if (guarded.has(pool)) return;
  guarded.add(pool);
  const own = Object.hasOwn(pool, "connect") ? pool.connect : undefined;
  pool.connect = (...args) => {
    beforeConnect.getStore()?.(pool);
    return Reflect.apply(own ?? Object.getPrototypeOf(pool).connect, pool, args); // tracing may patch the prototype
  };
}

/** Commits after `work`, or rolls back if it throws. */
export async function inTransaction<T>(pool: Pool, work: (client: Queryable) => Promise<T>): Promise<T> {
  const client = await beforeConnect.run(undefined, () => pool.connect());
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
export async function lend(pool: Pool, client: Queryable, work: (transaction: Queryable) => unknown): Promise<unknown> {
  let over = false;
  let misuse: Fail | undefined;
  const refuse = (problem: string) => {
    throw (misuse = new Fail(`a transactional tool ${problem}`, { reason: "invalid_use" }));
  };
  const query = (...args: [string | { text?: string }, ...unknown[]]) => {
    if (over) refuse("used its transaction after it had returned; is an await missing?");
    const sql = typeof args[0] === "string" ? args[0] : (args[0]?.text ?? "");
    if (ENDS_TRANSACTION.test(sql.replace(QUOTED, " "))) refuse("cannot end its transaction; return, or throw Rejected");
    return Reflect.apply(client.query, client, args);
  };
  const release = () => refuse("cannot release its connection");
  const guards = new Map<unknown, unknown>(Object.entries({ query, release, end: release }));
  const transaction = new Proxy(client, { get: (target, name) => guards.get(name) ?? Reflect.get(target, name) });
  const check = (used: Pool) => {
    if (used === pool && !over)
      refuse("cannot use a second connection, because each attempt would repeat those writes; use the client that it receives");
  };
  guard(pool);
  try {
    // A query builder starts only when it is awaited.
    const result = await beforeConnect.run(check, async () => await work(transaction));
    if (misuse) throw misuse; // the function caught it, and may believe that it has rolled back
    return result;
  } finally {
    over = true;
  }
}
