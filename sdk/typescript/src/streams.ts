// The client's side of streams and replies. Both outlast a restart of the API.
import { setTimeout as delay } from "node:timers/promises";
import { type Api, ApiError, type RunStatus, TaskNotFound } from "./api.js";
import { HoldfastError } from "./errors.js";
import { parse } from "./values/json.js";

const OUTAGE_MS = 60_000;
const RETRY_MS = 500;
const LONG_POLL_MS = 10_000;
const TRANSIENT = [502, 503, 504];
const TYPES = ["chunk", "reset", "gap", "state", "log", "end"];

/** The run ended without replying to the request. */
export class NoReply extends HoldfastError {}

/**
 * An event of a run's stream. On "reset", discard the chunks of `step`; on "gap", some may be missing. Pass `position`
 * as `after` to continue after this event.
 */
export type StreamEvent<Chunk = unknown, State = unknown> = { position: string } & (
  | { type: "chunk"; step: string; index: number; data: Chunk }
  | { type: "reset"; step: string }
  | { type: "gap"; data: { of: "chunks" | "logs"; detail: string; uncertain?: true } }
  | { type: "state"; data: State }
  | { type: "log"; step?: string; data: { at: string; level: string; text: string; traceback?: string } }
  | { type: "end"; data: { run_id: string; status: RunStatus } }
);

export interface StreamOptions {
  /** The position of an earlier event. */
  after?: string;
  /** Also yield the run's log lines. */
  logs?: boolean;
  signal?: AbortSignal;
}

function parseEvent(block: string): StreamEvent | undefined {
  const lines = block.split("\n");
  const field = (name: string) => lines.find((line) => line.startsWith(`${name}: `))?.slice(name.length + 2) ?? "";
  const [type, position] = [field("event"), field("id")];
  if (!TYPES.includes(type)) return undefined;
  const body = parse(field("data"));
  if (type === "chunk" || type === "reset") return { type, position, ...body };
  return { type, position, ...(body.step && { step: body.step }), data: type === "state" ? body.state : body };
}

/** An address that has never answered is more likely wrong than restarting, so it is not retried. */
class Retries {
  private answered = false;
  private failingSince?: number;

  succeeded(): void {
    this.answered = true;
    this.failingSince = undefined;
  }

  async pauseOrThrow(error: unknown, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    if (!(error instanceof ApiError)) throw error;
    if (error.status === 404) throw new TaskNotFound(error.message);
    this.failingSince ??= performance.now();
    const transient = error.status === undefined ? this.answered : TRANSIENT.includes(error.status);
    if (!transient || performance.now() - this.failingSince > OUTAGE_MS) throw error;
    await delay(RETRY_MS);
    signal.throwIfAborted();
  }
}

export async function* follow(api: Api, id: string, options: StreamOptions, of: "tasks" | "runs" = "tasks"): AsyncGenerator<StreamEvent> {
  const retries = new Retries();
  const signal = options.signal ? AbortSignal.any([options.signal, api.closed]) : api.closed;
  let { after } = options;
  for (;;) {
    try {
      let rest = "";
      const query = { after, logs: String(options.logs ?? false) };
      for await (const received of api.stream([of, id, "stream"], query, signal)) {
        retries.succeeded();
        const blocks = (rest + received).split("\n\n");
        rest = blocks.pop()!;
        for (const event of blocks.map(parseEvent)) {
          if (!event) continue;
          after = event.position;
          yield event;
          if (event.type === "end") return;
        }
      }
      return;
    } catch (error) {
      await retries.pauseOrThrow(error, signal);
    }
  }
}

export async function request(
  api: Api,
  taskId: string,
  signal: { name: string; payload: unknown; signal_id: string },
  timeoutMs = Infinity,
): Promise<unknown> {
  const retries = new Retries();
  const deadline = performance.now() + timeoutMs;
  do {
    const asked = performance.now();
    const waitMs = Math.ceil(Math.min(Math.max(0, deadline - asked), LONG_POLL_MS));
    try {
      const body = { ...signal, reason: "SDK client", timeout_ms: waitMs };
      const answer = await api.request(["tasks", taskId, "request"], { body, waits: true });
      if (answer.outcome === "replied") return answer.reply;
      retries.succeeded();
      await delay(Math.max(0, asked + Math.min(RETRY_MS, waitMs) - performance.now())); // a full server does not wait
    } catch (error) {
      if (error instanceof ApiError && error.code === "terminal")
        throw new NoReply(`task "${taskId}" has ended without replying to "${signal.name}"`);
      await retries.pauseOrThrow(error, api.closed);
    }
  } while (performance.now() < deadline);
  const detail = `task "${taskId}" has not replied; pass signalId "${signal.signal_id}" to wait on`;
  throw new DOMException(detail, "TimeoutError");
}
