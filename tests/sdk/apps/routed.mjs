// Prints what a client sees of results that are routed to a handler's topic.
import { Client } from "holdfast-sdk";

const [brokers, topicPrefix, topic] = process.argv.slice(2);
const client = new Client({ brokers, topicPrefix });
const seen = [];
for (const group of [undefined, `${topicPrefix}node`]) {
  const types = [];
  for await (const event of client.events({ group })) if (types.push(event.type) === 4) break;
  seen.push(types);
}
const output = await (await client.submit("ship", { topic })).result();
console.log(JSON.stringify([output ?? null, ...seen]));
await client.close();
