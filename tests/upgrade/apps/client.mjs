// client.py in JavaScript.
import { Client } from "holdfast-sdk";

const { submit = [], signal = [], result = [] } = JSON.parse(process.argv[2]);
const client = new Client();
for (const [taskId, order, key] of submit) {
  await client.submit("ts_order", order, { taskId, concurrencyKey: key ?? undefined });
}
for (const [taskId, name] of signal) await client.signal(taskId, name);
const outputs = [];
for (const taskId of result) outputs.push(await (await client.task(taskId)).result({ timeout: "120s" }));
console.log(JSON.stringify(outputs));
await client.close();
