// Keeps what a pod has not acknowledged, for the next connection (sdk/worker-protocol.md, "Resuming").

const NOT_ENTERED = '{"detail":"the connection ended before the request arrived"}';

/** Writes one line to a connection. */
export type Write = (line: string) => void;

/** Stands between a router that outlives its connections and the current one. */
export class Tickets {
  /** The ticket of each ID, and its last line of each verb. */
  private readonly kept = new Map<string, { ticket: unknown; lines: Map<string, string> }>();
  private write: Write = () => {};
  private connection = 0;
  private lastId = 0;
  private resumed = false;

  get open(): boolean {
    return this.kept.size > 0;
  }

  /** Returns the further fields of the new connection's hello. */
  connect(write: Write): object {
    this.write = write;
    this.resumed = false;
    return { connection: ++this.connection, last_id: this.lastId };
  }

  send(id: string, verb: string, line: string): void {
    if (verb !== "chunk") this.kept.get(id)?.lines.set(verb, line);
    if (this.resumed || id === "0") this.write(line);
  }

  /** Sees each message before the router, which ignores these verbs. */
  receive(id: string, verb: string, { ticket }: { ticket?: unknown }): void {
    this.lastId = Math.max(this.lastId, Number(id));
    if (verb === "ack") {
      this.kept.delete(id);
    } else if (verb === "resume") {
      this.resume();
    } else if (verb === "offer") {
      this.kept.set(id, { ticket, lines: new Map([["not_sent", `${id} not_sent ${NOT_ENTERED}\n`]]) });
      this.write(`${id} ready {}\n`);
    } else if (ticket) {
      const lines = this.kept.get(id)?.lines ?? new Map<string, string>();
      lines.delete(verb === "saved" ? "save" : "not_sent");
      this.kept.set(id, { ticket, lines });
    }
  }

  private resume(): void {
    for (const [id, { ticket, lines }] of this.kept) {
      this.write(`${id} resume ${JSON.stringify({ ticket, saving: lines.has("save") })}\n`);
      for (const line of lines.values()) this.write(line);
    }
    this.write("0 resumed {}\n");
    this.resumed = true;
  }
}
