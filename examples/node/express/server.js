// Serves requests and tasks until SIGTERM or SIGINT.
import { app, db, web } from "./shop.js";

const worker = await app.connect();
const server = web.listen(Number(process.env.PORT ?? 8000), "127.0.0.1");
await new Promise((stop) => process.once("SIGTERM", stop).once("SIGINT", stop));
await Promise.all([worker.stop(), new Promise((closed) => server.close(closed))]);
await db.$client.end();
