// Chooses the adapter for an application's database or transaction.
import type { Database, DatabaseAdapter, SqlClient } from "./adapter.js";
import { type ClientOf, isPool, type Pool, poolDatabase } from "./connection.js";
import { type Drizzle, drizzleClient, drizzleDatabase, isDrizzle } from "./drizzle.js";
import { isPrisma, type Prisma, prismaClient, prismaDatabase } from "./prisma.js";

export type AnyDatabase = Pool | Drizzle | Prisma | DatabaseAdapter<unknown>;
export type AnyTransaction = SqlClient | Drizzle | Prisma;

/** The type of a database's transactions. An untyped one counts as a pool. */
export type TransactionOf<D> = [D] extends [Pool]
  ? ClientOf<D>
  : D extends Prisma
    ? Omit<D, "$connect" | "$disconnect" | "$on" | "$use" | "$extends">
    : D extends { transaction(work: (transaction: infer Tx) => never): unknown }
      ? Tx
      : never;

export function databaseOf(source: unknown, user: string): Database {
  if (isPool(source)) return poolDatabase(source);
  if (isDrizzle(source) && !("rollback" in source)) return drizzleDatabase(source);
  if (isPrisma(source) && source.$connect) return prismaDatabase(source);
  const adapter = source as Database | undefined;
  if (typeof adapter?.transaction === "function" && typeof adapter.client === "function") return adapter;
  throw new TypeError(`${user} needs a Pool of node-postgres, a Drizzle database, a PrismaClient or a DatabaseAdapter`);
}

export function clientOf(transaction: unknown): SqlClient {
  const refuse = (wanted: string): never => {
    throw new TypeError(`enqueue() takes ${wanted}`);
  };
  if (isPool(transaction)) return refuse("the client of a transaction, from pool.connect(), and not the pool");
  if (isDrizzle(transaction))
    return "rollback" in transaction ? drizzleClient(transaction) : refuse("the tx of db.transaction(), and not the database");
  if (isPrisma(transaction))
    return transaction.$connect ? refuse("the tx of prisma.$transaction(), and not the PrismaClient") : prismaClient(transaction);
  const client = transaction as SqlClient | undefined;
  return typeof client?.query === "function" ? client : refuse("a transaction of node-postgres, Drizzle or Prisma, or a SqlClient");
}
