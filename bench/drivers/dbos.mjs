// dbos.mjs DSN [--default-polling]: DBOS workflows on a queue.
import { load, serve, started } from "./serve.mjs";

/** @typedef {import("./serve.mjs").Payload} Payload */

const { DBOS, DBOSClient } = load("@dbos-inc/dbos-sdk");
const [systemDatabaseUrl, defaultPolling] = process.argv.slice(2);
const pool = new (load("pg").Pool)({ connectionString: systemDatabaseUrl });

DBOS.setConfig({
  name: "bench",
  systemDatabaseUrl,
  systemDatabasePoolSize: 36,
  applicationVersion: "1",
  logLevel: "error",
});
DBOS.registerWorkflow(async (/** @type {Payload} */ payload) => started(payload), { name: "noop" });
DBOS.registerWorkflow(
  async (/** @type {Payload} */ payload) => {
    started(payload);
    for (let step = 0; step < 3; step++) await DBOS.runStep(async () => ({ step }), { name: "save" });
  },
  { name: "checkpoints" },
);
await DBOS.launch();
await DBOS.registerQueue("bench", defaultPolling ? {} : { workerConcurrency: 100, minPollingIntervalMs: 10 });
const client = await DBOSClient.create({ systemDatabaseUrl });

/** @type {Parameters<typeof serve>[0]} */
async function enqueue(workflowName, payloads) {
  const options = { workflowName, queueName: "bench", appVersion: "1" };
  if (payloads.length === 1) return client.enqueue(options, payloads[0]);
  const connection = await pool.connect();
  await connection.query("BEGIN");
  for (const payload of payloads) await client.enqueueInTransaction(connection, options, payload);
  await connection.query("COMMIT");
  connection.release();
}

await serve(
  enqueue,
  async () => (await pool.query("SELECT FROM dbos.workflow_status WHERE status <> 'SUCCESS' LIMIT 1")).rowCount,
);
