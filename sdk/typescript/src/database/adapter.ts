// The interface between the SDK and a database library.

/** Sends statements in one open transaction. enqueue() accepts it. */
export interface SqlClient {
  /** `text` has the placeholders $1, $2 and so on. Every value and column is text. An error's `code` is its SQLSTATE. */
  query(text: string, values: string[]): PromiseLike<{ rows: unknown[] }>;
}

/** Lets transactional tools use any library for PostgreSQL. `Tx` is what a tool's function receives. */
export interface DatabaseAdapter<Tx> {
  /** Calls `work` once, in a new transaction on a connection of its own. Commits, or rolls back and rethrows. */
  transaction<T>(work: (transaction: Tx) => Promise<T>): Promise<T>;
  /** Returns a client for that transaction. */
  client(transaction: Tx): SqlClient;
}

/** A built-in adapter can also keep a tool's function inside its transaction. */
export interface Database<Tx = unknown> extends DatabaseAdapter<Tx> {
  lend?(transaction: Tx, work: (transaction: Tx) => unknown): Promise<unknown>;
}

export async function select<Row>(client: SqlClient, text: string, ...values: string[]): Promise<Row[]> {
  return (await client.query(text, values)).rows as Row[];
}

interface Wrapped {
  code?: unknown;
  originalCode?: unknown;
  cause?: unknown;
  meta?: { code?: unknown; driverAdapterError?: unknown };
}

/** Returns the codes of an error and of those that it wraps. */
export function errorCodes(error: unknown, depth = 5): string[] {
  if (!error || !depth) return [];
  const { code, originalCode, cause, meta } = error as Wrapped;
  const own = [code, originalCode, meta?.code].filter((it) => typeof it === "string");
  return [...own, ...errorCodes(meta?.driverAdapterError ?? cause, depth - 1)];
}
