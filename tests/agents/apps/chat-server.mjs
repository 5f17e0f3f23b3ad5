// Serves chat-routes.mjs: chat-server.mjs PORT
import { createServer } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import * as routes from "./chat-routes.mjs";

createServer(async (incoming, outgoing) => {
  const { method, url } = incoming;
  const body = method === "POST" ? incoming : undefined;
  const response = await routes[method](new Request(`http://127.0.0.1${url}`, { method, body, duplex: "half" }));
  outgoing.writeHead(response.status, { ...Object.fromEntries(response.headers), connection: "close" });
  await pipeline(response.body ? Readable.fromWeb(response.body) : [], outgoing).catch(console.error);
}).listen(Number(process.argv[2]), "127.0.0.1", () => console.error("running"));
