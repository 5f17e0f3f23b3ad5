// Interactive transactions of Prisma. Only its shape is used, so the SDK does not depend on it.
import type { Database, SqlClient } from "./adapter.js";
import { Confinement, guard } from "./confinement.js";

/** A PrismaClient, or the client of one of its transactions. */
export interface Prisma {
  $queryRawUnsafe(text: string, ...values: string[]): PromiseLike<unknown>;
}

interface Instance extends Prisma {
  $connect?: unknown;
  $transaction<T>(work: (transaction: Instance) => Promise<T>, limits: object): Promise<T>;
  /** Every query passes through it, also those of extended clients and transactions. */
  _requestHandler: object;
}

/** Milliseconds. By default, Prisma would roll a tool back after five seconds. */
const LIMITS = { maxWait: 30_000, timeout: 86_400_000 };

export function isPrisma(value: unknown): value is Instance {
  return typeof (value as Prisma | undefined)?.$queryRawUnsafe === "function";
}

export function prismaClient(transaction: Prisma): SqlClient {
  return { query: async (text, values) => ({ rows: (await transaction.$queryRawUnsafe(text, ...values)) as unknown[] }) };
}

export function prismaDatabase(prisma: Instance): Database<Instance> {
  guard(prisma._requestHandler, ["request"], (tool, { transaction }: { transaction?: { id: string } }) => {
    if (transaction?.id !== (tool.transactionId ??= transaction?.id)) tool.refuse();
  });
  return {
    client: prismaClient,
    transaction: (work) => prisma.$transaction(work, LIMITS),
    lend: (transaction, work) =>
      new Confinement([prisma._requestHandler]).run(async () => {
        await transaction.$queryRawUnsafe("SELECT 1"); // shows the guard which transaction is the tool's
        return work(transaction);
      }),
  };
}
