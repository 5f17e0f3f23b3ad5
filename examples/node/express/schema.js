// The shop's tables.
import { integer, pgTable, serial } from "drizzle-orm/pg-core";

export const orders = pgTable("orders", { id: serial().primaryKey(), cents: integer().notNull() });
export const payments = pgTable("payments", { id: serial().primaryKey(), orderId: integer("order_id").notNull() });
