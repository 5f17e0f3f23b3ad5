// Collects 40 results in turn, and then waits for 100 earlier tasks. See test_result_costs.py.
import { createInterface } from "node:readline";
import { Client } from "holdfast-sdk";

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const client = new Client();
const tasks = [];
for (let n = 0; n < 40; n++) tasks.push(await client.submit("noise", {}));
await lines.next();
let length = 0;
for (const task of tasks) length += (await task.result()).length;
console.log(String(length));
await lines.next();
const outputs = await Promise.all(Array.from({ length: 100 }, (_, n) => client.task(`held-${n}`).result()));
console.log(String(outputs.reduce((sum, output) => sum + output)));
await client.close();
