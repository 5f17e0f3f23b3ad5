// The shop's task and routes, with Drizzle.
import { drizzle } from "drizzle-orm/node-postgres";
import express from "express";
import { App, enqueue } from "holdfast-sdk";
import { orders, payments } from "./schema.js";

export const db = drizzle(String(process.env.DATABASE_URL));
db.$client.on("error", console.error);
export const app = new App();

const book = app.transactionalTool("book", db, async (op, tx, /** @type {{ id: number }} */ order) => {
  await tx.insert(payments).values({ orderId: order.id });
});

const bill = app.task("bill", (ctx, /** @type {{ id: number }} */ order) => ctx.call("book", book, order));

export const web = express().post("/orders", async (request, response) => {
  const id = await db.transaction(async (tx) => {
    const [{ id }] = await tx.insert(orders).values({ cents: Number(request.query.cents) }).returning();
    await enqueue(tx, bill, { id });
    return id;
  });
  response.json({ id });
});
