// dbos_app.mjs DSN RUNS: like dbos_app.py. DBOS is installed in the working directory.
import { createRequire } from "node:module";

const { DBOS, DBOSClient } = createRequire(`${process.cwd()}/`)("@dbos-inc/dbos-sdk");
const [systemDatabaseUrl, runs] = process.argv.slice(2);

async function steps() {
  for (let i = 0; i < 3; i++) await DBOS.runStep(async () => "x".repeat(100), { name: "work" });
}

DBOS.setConfig({
  name: "bench",
  systemDatabaseUrl,
  systemDatabasePoolSize: 20,
  applicationVersion: "1",
  logLevel: "error",
});
DBOS.registerWorkflow(steps, { name: "steps" });
await DBOS.launch();
const client = await DBOSClient.create({ systemDatabaseUrl });
for (let i = 0; i < Number(runs); i++)
  await client.enqueue({ workflowName: "steps", queueName: "bench", appVersion: "1" });
await DBOS.registerQueue("bench", { workerConcurrency: 100, minPollingIntervalMs: 10 });
console.log("ready");
process.stdin.on("end", () => process.exit()).resume();
