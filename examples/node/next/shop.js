// The shop's task, with Prisma.
import { PrismaPg } from "@prisma/adapter-pg";
import { App } from "holdfast-sdk";
import { PrismaClient } from "./generated/index.js";

export const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });
export const app = new App();

const book = app.transactionalTool("book", prisma, (op, tx, /** @type {{ id: number }} */ order) =>
  tx.payment.create({ data: { orderId: order.id } }),
);

export const bill = app.task("bill", (ctx, /** @type {{ id: number }} */ order) => ctx.call("book", book, order));
