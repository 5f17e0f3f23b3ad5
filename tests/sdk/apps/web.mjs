// The example of docs/guides/workers.md.
import { createServer } from "node:http";
import { App } from "holdfast-sdk";

const app = new App();
app.task("greet", (ctx, { name }) => `Hello ${name}`);

const worker = await app.connect();
const server = createServer((request, response) => response.end(worker.problem ?? "connected"));
server.listen(Number(process.env.PORT), "127.0.0.1");
process.once("SIGTERM", () => worker.stop().then(() => server.close()));
