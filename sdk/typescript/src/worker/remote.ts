// A connection to a pod's TCP address. A thread owns it, so a blocked event loop cannot hide a silent pod.
import { readFileSync } from "node:fs";
import { Duplex } from "node:stream";
import { Worker } from "node:worker_threads";
import { ALIVE_LINE, blockingData } from "./blocking.js";

const CONNECT_MS = 10_000;
const REFUSED = "the pod did not accept the connection; check HOLDFAST_WORKER_TOKEN, and tcp:// or tls://";

// The code of a thread is given as text, which survives bundling.
const BRIDGE = `
  const { parentPort, workerData } = require("node:worker_threads");
  const { host, port, secure, ca, token } = workerData;
  const servername = require("node:net").isIP(host) ? undefined : host;
  let problem, times, greeting = "";
  const socket = require(secure ? "node:tls" : "node:net").connect({ host, port, servername, ca }, () => {
    problem = "${REFUSED}";
    socket.write("0 token " + JSON.stringify({ token, now_ms: Date.now() }) + "\\n");
  });
  const close = () => socket.destroy();
  let silence = setTimeout(close, ${CONNECT_MS});
  socket.setNoDelay().setEncoding("utf8").on("end", close).on("error", (error) => (problem ??= error.message || error.code));
  socket.on("data", (text) => {
    if (!times) {
      const accepted = /^0 accepted (.*)\\n/.exec((greeting += text));
      if (!accepted) return greeting.length > 1000 && close();
      times = JSON.parse(accepted[1]);
      setInterval(() => socket.write(${ALIVE_LINE}), times.silence_ms / 2).unref();
      clearTimeout(silence);
      silence = setTimeout(close, times.silence_ms);
      parentPort.postMessage("connect");
      text = greeting.slice(accepted[0].length);
    }
    silence.refresh();
    parentPort.postMessage({ text });
  });
  socket.on("close", () => {
    clearTimeout(silence);
    if (!times) throw new Error(problem ?? "no response");
    parentPort.postMessage("lost");
    parentPort.close();
  });
  parentPort.on("message", (word) => (typeof word === "string" ? close() : socket.write(word.data)));`;

export const isRemote = (address: string): boolean => /^(tcp|tls):\/\//.test(address);

/** Like UnixSocket. It emits "connect" once the pod has accepted the token. */
export class RemoteSocket extends Duplex {
  private readonly thread: Worker;

  constructor(address: string) {
    super({ decodeStrings: false, read: () => {} });
    const { protocol, hostname, port } = new URL(address);
    if (!hostname || !port) throw new TypeError("the address needs a host and a port");
    const { HOLDFAST_WORKER_TOKEN: token = "", HOLDFAST_WORKER_CA_FILE: caFile } = process.env;
    const host = hostname.replace(/^\[|]$/g, "");
    const ca = caFile ? readFileSync(caFile, "utf8") : undefined;
    const workerData = { ...blockingData, host, port, secure: protocol === "tls:", ca, token: token.trim() };
    this.thread = new Worker(BRIDGE, { eval: true, execArgv: [], env: {}, workerData });
    this.thread.on("error", (error: Error) => this.destroy(error));
    this.thread.on("message", (word: "connect" | "lost" | { text: string }) => {
      if (word === "connect") this.emit(word);
      else if (word === "lost") this.destroy();
      else if (!this.destroyed) this.push(word.text);
    });
  }

  override _write(data: string | Buffer, _encoding: string, done: () => void): void {
    this.thread.postMessage({ data });
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.thread.postMessage("lost");
    this.emit("lost");
    done(error);
  }

  unref(): void {
    this.thread.unref();
  }
}
