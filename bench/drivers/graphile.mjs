// graphile.mjs DSN: graphile-worker with its local queue and batched completion.
import { load, serve, started } from "./serve.mjs";

/** @typedef {import("./serve.mjs").Payload} Payload */

const { Logger, makeWorkerUtils, run } = load("graphile-worker");
const pgPool = new (load("pg").Pool)({ connectionString: process.argv[2], max: 36 });
pgPool.on("error", console.error);
const logger = new Logger(() => (/** @type {string} */ level, /** @type {string} */ message) => {
  if (level === "error") console.error(message);
});
const text = "INSERT INTO checkpoints VALUES ($1, $2) ON CONFLICT (job) DO UPDATE SET state = excluded.state";

await run({
  pgPool,
  logger,
  noHandleSignals: true,
  preset: { worker: { concurrentJobs: 32, localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 } },
  taskList: {
    noop: started,
    /** @type {(payload: Payload, helpers: { job: { id: string } }) => Promise<void>} */
    async checkpoints(payload, { job }) {
      started(payload);
      for (let step = 0; step < 3; step++) await pgPool.query({ name: "save", text, values: [job.id, { step }] });
    },
  },
});
const utils = await makeWorkerUtils({ pgPool, logger });
await serve(
  (identifier, payloads) =>
    payloads.length === 1
      ? utils.addJob(identifier, payloads[0])
      : utils.addJobs(payloads.map((payload) => ({ identifier, payload }))),
  async () => (await pgPool.query("SELECT FROM graphile_worker._private_jobs LIMIT 1")).rowCount,
);
