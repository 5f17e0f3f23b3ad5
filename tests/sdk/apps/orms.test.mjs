// Drizzle, Prisma and a custom adapter, in examples/node. DATABASE_URL is as in frameworks/check_databases.py.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { App, enqueue, Rejected } from "holdfast-sdk";
import { eachCrash, Recorder, Runner } from "holdfast-sdk/testing";
import { db } from "./express/shop.js";
import { runTool } from "./node_modules/holdfast-sdk/dist/tools/tools.js";

const { prisma } = process.env.WITHOUT_PRISMA ? {} : await import("./next/shop.js");
const WRITE = "INSERT INTO payments DEFAULT VALUES";
const takeWrites = async () => (await db.execute("DELETE FROM payments")).rowCount;
await db.execute("CREATE TABLE payments (id serial, order_id int)");
db.$client.on("connect", (client) => client.on("error", () => {}));
after(() => Promise.all([db.$client.end(), prisma?.$disconnect()]));
console.warn = () => {};

const adapter = {
  transaction: (work) => prisma.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
  client: (tx) => ({ query: async (text, values) => ({ rows: await tx.$queryRawUnsafe(text, ...values) }) }),
};
const raw = (tx, text) => tx.$queryRawUnsafe(text);
const LIBRARIES = {
  drizzle: {
    database: db,
    sql: async (tx, text) => (await tx.execute(text)).rows,
    transaction: (work) => db.transaction(work),
    escapes: [() => db.execute(WRITE), () => db.$client.query(WRITE), () => db.transaction((tx) => tx.execute(WRITE))],
  },
  prisma: {
    database: prisma?.$extends({}),
    sql: raw,
    transaction: adapter.transaction,
    escapes: [
      () => prisma.payment.create({ data: { orderId: 1 } }).catch(() => {}),
      () => prisma.$transaction([raw(prisma, WRITE)]),
      () => adapter.transaction((tx) => raw(tx, WRITE)),
    ],
  },
  adapter: { database: adapter, sql: raw, transaction: (work) => adapter.transaction((tx) => work(adapter.client(tx))), escapes: [] },
};

for (const [name, { database, sql, transaction, escapes }] of Object.entries(LIBRARIES)) {
  const send = (body, { attempt = 1, key = crypto.randomUUID(), ...options } = {}) => {
    const tool = new App().transactionalTool("write", database, options, (op, tx) => sql(tx, WRITE).then(() => body(tx)));
    return runTool(tool, { key, attempt, request: {}, start_before_ms: Infinity, max_attempts: 5 });
  };

  test(`${name}: a committed task writes once through every crash`, async () => {
    const app = new App();
    const tool = app.transactionalTool("write", database, (op, tx, input) => sql(tx, WRITE).then(() => input));
    const task = app.task("task", (ctx, input) => ctx.call("write", tool, input));
    const input = { at: new Date(0), text: "'$1\\" };
    for (const runner of eachCrash(app)) {
      const recorder = await Recorder.start(runner, database);
      await assert.rejects(transaction((tx) => enqueue(tx, task, {}, { taskId: "a" }).then(() => assert.fail("undo"))), /undo/);
      for (const given of [input, {}]) await transaction((tx) => enqueue(tx, task, given, { taskId: "a" }));
      recorder.stop();
      assert.deepEqual(await recorder.enqueued(), [{ handler: "task", taskId: "a", input }]);
      const [run] = await recorder.runEnqueued();
      assert.deepEqual([await run.result(), await takeWrites(), await recorder.enqueued()], [input, 1, []]);
    }
    await assert.rejects(transaction((tx) => enqueue(tx, task)), /not installed in this database/);
    await assert.rejects(enqueue(database, task), /enqueue\(\) takes/);
  });

  test(`${name}: a lost acknowledgement on the last attempt is a success`, async () => {
    const reply = await send((tx) => sql(tx, "SELECT 'lose the acknowledgement'").then(() => 7), { attempt: 5 });
    assert.deepEqual([reply, await takeWrites()], [["succeeded", 7], 1]);
  });

  test(`${name}: a read-only connection is discarded`, async () => {
    const begin = database === adapter ? adapter.transaction : transaction; // sql() needs Prisma's own transaction
    await begin((tx) => sql(tx, "SELECT set_config('default_transaction_read_only', 'on', false)"));
    assert.deepEqual([await send(() => 7, {}), await takeWrites()], [["succeeded", 7], 1]);
  });

  test(`${name}: a tool chooses its settings, and its result is found beside an older table`, async () => {
    const settings = "SELECT set_config('role', 'pg_monitor', true), set_config('search_path', '', true)";
    const body = async (tx) => (await sql(tx, `${settings}, current_setting('transaction_isolation') AS level`))[0].level;
    const first = await send(body, { key: name, isolationLevel: "serializable" });
    await db.execute("CREATE TABLE holdfast_tool_results (LIKE holdfast_sdk.holdfast_tool_results INCLUDING ALL)");
    assert.deepEqual([first, await send(body, { key: name }), await takeWrites()], [["succeeded", "serializable"], first, 1]);
    await db.execute("DROP TABLE holdfast_tool_results");
  });

  test(`${name}: a call that does not succeed writes nothing`, async () => {
    for (const [body, expected] of [
      [() => Promise.reject(new Rejected("no")), "rejected"],
      [(tx) => sql(tx, "COMMIT"), "invalid_use"],
      [(tx) => sql(tx, "ROLLBACK"), "invalid_use"],
      [(tx) => sql(tx, "SELECT 1/0").catch(() => 1), "exception"],
      [(tx) => sql(tx, "DO $$ BEGIN RAISE serialization_failure; END $$"), "not_sent"],
      ...escapes.map((escape) => [escape, "invalid_use"]),
    ]) {
      const [verb, reply] = await send(body, { attempt: 5 });
      assert.deepEqual([reply?.reason ?? verb, await takeWrites()], [expected, 0], String(body));
    }
  });

  test(`${name}: concurrent tools may use savepoints`, async () => {
    const nested = (tx) => (tx.$transaction ?? tx.transaction).call(tx, (inner) => sql(inner, WRITE));
    const replies = await Promise.all(Array.from({ length: 15 }, () => send(nested)));
    assert.deepEqual([replies, await takeWrites()], [Array(15).fill(["succeeded", []]), 30]);
  });
}

test("a recorder without a database sends nothing, and skips time", async () => {
  const app = new App();
  const task = app.task("task", (ctx) => ctx.now().getUTCFullYear());
  const recorder = await Recorder.start(new Runner(app));
  const year = new Date().getUTCFullYear() + 2;
  await enqueue({ query: assert.fail }, task, {}, { notBefore: new Date(Date.UTC(year)) });
  assert.equal(await (await recorder.runEnqueued())[0].result(), year);
});
