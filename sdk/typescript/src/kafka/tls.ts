// bundle.mjs gives this to the Kafka library in place of node:tls.
import type { Socket } from "node:net";
import tls from "node:tls";

/** `open` carries the option socketFactory, which the library lacks. */
export type SocketOptions = tls.ConnectionOptions & { open?(host: string, port: number, ready: () => void): Socket };

export function connect(port: number, host: string, options: SocketOptions): Socket {
  if (!options.open) return tls.connect(port, host, options);
  let announced = false;
  const socket = options.open(host, port, () => {
    if (!announced) process.nextTick(() => socket.emit("secureConnect"));
    announced = true;
  });
  return socket;
}
