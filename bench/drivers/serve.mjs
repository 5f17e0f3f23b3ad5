// The driver protocol of systems.py, for peers that run on Node.js.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

// The peers are installed in the working directory.
export const load = createRequire(`${process.cwd()}/`);

/** @typedef {{ sent: number }} Payload */

const BATCH = 1000;
/** @type {number[]} */
let latencies = [];

/**
 * Each handler calls this first.
 * @param {Payload} payload
 */
export function started(payload) {
  latencies.push(performance.now() - payload.sent);
}

/**
 * @param {(kind: string, payloads: Payload[]) => Promise<unknown>} enqueue stores jobs
 * @param {() => Promise<number>} unfinished is 0 if the database has only completed jobs
 */
export async function serve(enqueue, unfinished) {
  for await (const line of createInterface({ input: process.stdin })) {
    const [kind, ...numbers] = line.split(" ");
    const [count, rate] = numbers.map(Number);
    latencies = [];
    const begin = performance.now();
    const pending = [];
    for (let i = 0; i < count; i += rate ? 1 : BATCH) {
      if (rate) {
        await sleep(Math.max(0, begin + (1000 * i) / rate - performance.now()));
        pending.push(enqueue(kind, [{ sent: performance.now() }]));
      } else {
        await enqueue(kind, Array(Math.min(BATCH, count - i)).fill({ sent: 0 }));
      }
    }
    await Promise.all(pending);
    while (latencies.length < count || (await unfinished())) await sleep(5);
    console.log(JSON.stringify({ seconds: (performance.now() - begin) / 1000, start_ms: rate ? latencies : [] }));
  }
  process.exit();
}
