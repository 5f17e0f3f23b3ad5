// Reserves stock exactly once with node-postgres; see docs/guides/database.md.
import { App, enqueue, Rejected } from "holdfast-sdk";
import pg from "pg";

export const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL ?? process.env.HOLDFAST_DATABASE_URL });
pool.on("error", console.error);
export const app = new App();

const reserve = app.transactionalTool("reserve", pool, async (op, db, order) => {
  const update = "UPDATE stock SET units = units - $2 WHERE sku = $1 AND units >= $2 RETURNING units";
  const { rows } = await db.query(update, [order.sku, order.units]);
  if (!rows.length) throw new Rejected("out of stock");
  return rows[0].units;
});

export const fulfil = app.task("fulfil", (ctx, order) => ctx.call("reserve", reserve, order));

export async function place(order) {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    await db.query("INSERT INTO orders VALUES ($1, $2)", [order.sku, order.units]);
    const { taskId } = await enqueue(db, fulfil, order);
    await db.query("COMMIT");
    return taskId;
  } catch (error) {
    await db.query("ROLLBACK");
    throw error;
  } finally {
    db.release();
  }
}

app.serve();
