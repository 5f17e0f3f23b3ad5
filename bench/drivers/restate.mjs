// `serve PORT [BOOTSTRAP RESULT_TOPIC TOOL_URL]` runs the service.
// `drive INGRESS_PORT` speaks the driver protocol of systems.py; a kind such as calls3
// ends in the number of ctx.run actions.
import { Agent, request } from "node:http";
import { createServer } from "node:http2";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { DURATIONS_MS, realCall } from "./real_call.mjs";
import { load } from "./serve.mjs";

const HOST = "127.0.0.1";
const CONNECTIONS = 128;
const [role, port, bootstrap, topic, toolUrl] = process.argv.slice(2);
const agent = new Agent({ keepAlive: true });

/**
 * @typedef {object} Context
 * @property {(name: string, action: () => unknown) => Promise<unknown>} run
 * @property {{ uuidv4: () => string }} rand
 */

async function connectProducer() {
  const { Kafka, Partitioners, logLevel } = load("kafkajs");
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.ERROR });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  return producer;
}

/**
 * @param {string} key the idempotency key
 * @param {unknown} body
 * @returns {Promise<unknown>} the tool's result
 */
function post(key, body) {
  const headers = { "content-type": "application/json", "idempotency-key": key };
  return new Promise((resolve, reject) => {
    request(toolUrl, { method: "POST", headers, agent }, (response) => resolve(json(response)))
      .on("error", reject)
      .end(JSON.stringify(body));
  });
}

async function serve() {
  const producer = bootstrap ? await connectProducer() : undefined;
  const restate = load("@restatedev/restate-sdk");
  /**
   * @param {Context} ctx
   * @param {number} count
   */
  async function actions(ctx, count) {
    for (let n = 0; n < count; n++) await ctx.run(`c${n}`, () => null);
  }
  /**
   * Restate does not store compensations. A replay builds their list again.
   * @param {Context} ctx
   * @param {number} count
   */
  async function saga(ctx, count) {
    const compensations = [];
    try {
      for (let n = 0; n < count; n++) {
        const key = ctx.rand.uuidv4();
        compensations.push(() => ctx.run(`undo${n}`, () => key));
        await ctx.run(`intent${n}`, () => ({ key, n }));
        await ctx.run(`c${n}`, () => null);
      }
    } catch (error) {
      if (error instanceof restate.TerminalError) for (const compensate of compensations.reverse()) await compensate();
      throw error;
    }
  }
  /**
   * @param {Context} ctx
   * @param {string} kind
   * @param {number} count
   * @param {string} order
   */
  async function realCalls(ctx, kind, count, order) {
    for (let n = 0; n < count; n++) {
      await ctx.run(`intent${n}`, () => ({ n, order }));
      await ctx.run(`c${n}`, () => realCall(kind, n));
    }
  }
  /**
   * Takes a record of kafka_driver.c. Each call has one action for its intent and one for its effect.
   * @param {Context} ctx
   * A call record needs no action for its intent, because Restate has stored the record.
   * @param {Context} ctx
   * @param {{ task_id: string, handler: string, type?: string, request?: unknown }} task
   */
  async function publishing(ctx, task) {
    let output = null;
    if (task.type === "call") {
      const key = ctx.rand.uuidv4();
      output = await ctx.run("call", () => post(key, task.request));
    } else {
      const calls = Number(task.handler.replace(/^\D+/, ""));
      const kind = task.handler.replace(/\d+$/, "");
      if (kind in DURATIONS_MS) await realCalls(ctx, kind, calls, task.task_id);
      else await (kind === "saga" ? saga(ctx, calls) : actions(ctx, 2 * calls));
    }
    const value = JSON.stringify({ type: "run.succeeded", task_id: task.task_id, output });
    await ctx.run("publish", async () => {
      await producer.send({ topic, messages: [{ key: task.task_id, value }] });
    });
  }
  const services = [restate.service({ name: "effects", handlers: { actions, publishing } })];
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

if (role === "serve") await serve();
else await drive();
