// `serve PORT` runs the service. `drive INGRESS_PORT` speaks the driver protocol of systems.py; a kind such as calls3
// ends in the number of ctx.run actions.
import { Agent, request } from "node:http";
import { createServer } from "node:http2";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { load } from "./serve.mjs";

const HOST = "127.0.0.1";
const CONNECTIONS = 128;
const [role, port] = process.argv.slice(2);
const agent = new Agent({ keepAlive: true });

function serve() {
  const restate = load("@restatedev/restate-sdk");
  /**
   * @param {{ run: (name: string, action: () => null) => Promise<null> }} ctx
   * @param {number} count
   */
  async function actions(ctx, count) {
    for (let n = 0; n < count; n++) await ctx.run(`c${n}`, () => null);
  }
  const services = [restate.service({ name: "effects", handlers: { actions } })];
  createServer(restate.createEndpointHandler({ services })).listen(Number(port), HOST);
}

/**
 * @param {string} actions
 * @returns {Promise<number>} milliseconds until the result
 */
function invoke(actions) {
  const sent = performance.now();
  const headers = { "content-type": "application/json" };
  return new Promise((resolve, reject) => {
    request({ host: HOST, port, path: "/effects/actions", method: "POST", headers, agent }, (response) => {
      if (response.statusCode !== 200) reject(new Error(`Restate answered ${response.statusCode}`));
      response.resume().on("end", () => resolve(performance.now() - sent));
    })
      .on("error", reject)
      .end(actions);
  });
}

async function drive() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [kind, ...numbers] = line.split(" ");
    const [count, rate] = numbers.map(Number);
    const actions = kind.replace(/^\D+/, "");
    const begin = performance.now();
    const paced = [];
    if (rate) {
      for (let i = 0; i < count; i++) {
        await sleep(Math.max(0, begin + (1000 * i) / rate - performance.now()));
        paced.push(invoke(actions));
      }
    } else {
      let left = count;
      const connection = async () => {
        while (left-- > 0) await invoke(actions);
      };
      await Promise.all(Array.from({ length: CONNECTIONS }, connection));
    }
    const latencies = await Promise.all(paced);
    console.log(JSON.stringify({ seconds: (performance.now() - begin) / 1000, result_ms: latencies }));
  }
  process.exit();
}

if (role === "serve") serve();
else await drive();
