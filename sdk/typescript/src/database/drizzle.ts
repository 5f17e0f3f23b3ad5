// Transactions of Drizzle. Only its shape is used, so the SDK does not depend on it.
import type { Database, SqlClient } from "./adapter.js";
import { AFTER_RETURN, Confinement, guard } from "./confinement.js";
import { checkStatement, isPool } from "./connection.js";

/** A database or transaction of Drizzle, for PostgreSQL. */
export interface Drizzle {
  execute(query: never): unknown;
  selectDistinctOn: unknown;
}

interface Instance {
  execute(query: unknown): Promise<unknown[] | { rows: unknown[] }> & { getSQL(): { queryChunks: unknown[] } };
  transaction<T>(work: (transaction: Instance) => Promise<T>): Promise<T>;
  session: {
    client: Partial<NodeJS.EventEmitter>;
    prepareQuery(query: { sql: string }, ...rest: unknown[]): unknown;
  };
}

export function isDrizzle(value: unknown): value is Instance {
  return typeof (value as Drizzle | undefined)?.selectDistinctOn === "function";
}

export function drizzleClient(transaction: Instance): SqlClient {
  const raw = (text: string) => transaction.execute(text).getSQL(); // sql.raw(); nothing is sent unless it is awaited
  return {
    async query(text, values) {
      const query = raw("");
      query.queryChunks.push(...text.split(/\$(\d+)/).map((part, i) => (i % 2 ? values[Number(part) - 1] : raw(part))));
      const result = await transaction.execute(query);
      return Array.isArray(result) ? { rows: result } : result;
    },
  };
}

const ignore = () => {};

export function drizzleDatabase(db: Instance): Database<Instance> {
  const pool = db.session.client;
  if ("connectionParameters" in pool)
    throw new TypeError("a transactional tool needs a connection of its own; give drizzle() a Pool instead of a Client");
  return {
    client: drizzleClient,
    async transaction(work) {
      let session: Instance["session"] | undefined;
      try {
        return await db.transaction((transaction) => {
          ({ session } = transaction);
          session.client.off?.("error", ignore).on("error", ignore); // otherwise a lost connection ends the process
          return work(transaction);
        });
      } finally {
        if (session && session !== db.session) session.prepareQuery = () => new Confinement([]).refuse(AFTER_RETURN);
      }
    },
    lend(transaction, work) {
      guard(db.session, ["prepareQuery", "transaction"]);
      guard(transaction.session, ["prepareQuery"], (tool, query: { sql: string }) => checkStatement(tool, query.sql));
      if (isPool(pool)) guard(pool, ["connect"]);
      return new Confinement([db.session, transaction.session, pool]).run(() => work(transaction));
    },
  };
}
