// Transactional tools and enqueue() on node-postgres. DATABASE_URL is as in frameworks/check_databases.py.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { App, enqueue, Rejected } from "holdfast-sdk";
import { eachCrash } from "holdfast-sdk/testing";
import { runTool } from "./node_modules/holdfast-sdk/dist/tools/tools.js";
import { fulfil, pool } from "./stock.mjs";

const WRITE = "INSERT INTO writes VALUES (NULL)";
const takeWrites = async () => (await pool.query("DELETE FROM writes")).rowCount;
await pool.query("CREATE TABLE IF NOT EXISTS writes (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
after(() => pool.end());
console.warn = () => {};

/** Returns a function that sends an attempt of one call, which writes a row and then runs `body`. */
function call(body) {
  const tool = new App().transactionalTool("write", pool, (op, db) => db.query(WRITE).then(() => body(db)));
  const key = crypto.randomUUID();
  return (attempt, more) => runTool(tool, { key, attempt, request: {}, start_before_ms: Infinity, max_attempts: 5, ...more });
}

test("tool: one write through every crash", async () => {
  const app = new App();
  const tool = app.transactionalTool("write", pool, (op, db) => db.query(`${WRITE} RETURNING to_timestamp(1) AS at`));
  const task = app.task("task", (ctx) => ctx.call("write", tool));
  for (const runner of eachCrash(app)) {
    assert.deepEqual((await (await runner.start(task)).result()).rows, [{ at: new Date(1000) }]);
    assert.equal(await takeWrites(), 1);
  }
});

test("tool: a lost acknowledgement on the last attempt is a success", async () => {
  const send = call((db) => db.query("SELECT 'lose the acknowledgement', '; COMMIT'").then(() => 7));
  assert.deepEqual([await send(5), await takeWrites()], [["succeeded", 7], 1]);
});

test("tool: read-only connections are discarded", async () => {
  await Promise.all(Array.from({ length: pool.totalCount + 2 }, () => pool.query("SET default_transaction_read_only = on")));
  assert.deepEqual([await call(() => 7)(1), await takeWrites()], [["succeeded", 7], 1]);
});

test("tool: a resend does not wait for a running attempt", async () => {
  const send = call(async () => (await send(9))[0]);
  assert.deepEqual([await send(1), await takeWrites()], [["succeeded", "not_sent"], 1]);
});

test("tool: the rest of the application keeps its pool", async () => {
  let begin;
  const outside = new Promise((resolve) => (begin = resolve)).then(() => pool.query(WRITE));
  const [verb] = await call(() => (begin(), outside))(1);
  assert.deepEqual([verb, await takeWrites()], ["succeeded", 2]);
});

test("tool: a failure fences a delayed attempt", async () => {
  let failures = 2;
  const send = call(() => assert(failures-- <= 0));
  const verbs = [(await send(4))[0], (await send(5))[0], (await send(3))[0]];
  assert.deepEqual([verbs, await takeWrites()], [["not_sent", "rejected_again", "rejected_again"], 0]);
});

test("tool: a call that does not succeed writes nothing", async () => {
  for (const [body, attempt, expected] of [
    [() => Promise.reject(new Rejected("no")), 1, "rejected"],
    [() => new Map(), 1, "invalid_result"],
    [() => "x".repeat(17_000_000), 1, "invalid_result"],
    [(db) => db.query({ text: "SELECT 1; /* done */ commit" }), 1, "invalid_use"],
    [() => pool.query(WRITE), 1, "invalid_use"],
    [() => Promise.resolve().then(() => pool.connect()).catch(() => 1), 1, "invalid_use"],
    [(db) => db.release(), 1, "invalid_use"],
    [(db) => db.query("SELECT 1/0").catch(() => 1), 5, "exception"],
    [(db) => db.query("INSERT INTO writes VALUES (1), (1)"), 5, "exception"],
    [(db) => db.query("DO $$ BEGIN RAISE serialization_failure; END $$"), 99, "not_sent"],
  ]) {
    const [verb, reply] = await call(body)(attempt);
    assert.deepEqual([reply.reason ?? verb, await takeWrites()], [expected, 0], String(body));
  }
});

test("tool: a row outlives the stored retention and is then deleted", async () => {
  await pool.query("UPDATE holdfast_sdk.holdfast_tool_results SET expires_at = now()");
  let kept;
  await call((db) => void (kept = db))(1, { retention_ms: 30 * 86_400_000 });
  const { rows } = await pool.query("SELECT extract(day FROM expires_at - now())::int AS days FROM holdfast_sdk.holdfast_tool_results");
  assert.deepEqual(rows, [{ days: 30 }]);
  assert.throws(() => kept.query(WRITE), /is an await missing/);
});

test("enqueue: options and refusals", async (t) => {
  const db = await pool.connect();
  t.after(() => db.release());
  await assert.rejects(enqueue(pool, fulfil), /not the pool/);
  await assert.rejects(enqueue(db, fulfil, {}, { schema: "absent" }), /not installed in this database/);
  await assert.rejects(enqueue(db, fulfil, {}, { onActive: "reject" }), /no option onActive/);
  await db.query("BEGIN");
  const options = { taskId: "gone", priority: 3, notBefore: new Date(), labels: { a: "b" } };
  assert.deepEqual(await enqueue(db, fulfil, {}, options), await enqueue(db, fulfil, {}, options));
  await db.query("ROLLBACK");
});
