// The HTTP responses that useChat expects.
import { ApiError } from "../api.js";
import { warn } from "../errors.js";
import { stringify } from "../values/json.js";

const KEEPALIVE_MS = 3000;
const STREAM_HEADERS = {
  "Content-Type": "text/event-stream",
  "Cache-Control": "no-cache, no-transform",
  "X-Accel-Buffering": "no",
  "X-Vercel-AI-UI-Message-Stream": "v1",
};

/** Its message is meant for the user. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    detail: string,
  ) {
    super(detail);
  }
}

export async function orRefusal(respond: () => Promise<Response>): Promise<Response> {
  try {
    return await respond();
  } catch (error) {
    if (error instanceof Refusal) return new Response(error.message, { status: error.status });
    if (!(error instanceof ApiError)) throw error;
    warn("the chat is unavailable:", error);
    return new Response("The chat is unavailable. Please reload the page.", { status: 503 });
  }
}

/** `signal` aborts when the browser has gone. Comments keep proxies from closing a silent stream. */
export function eventStream(produce: (signal: AbortSignal) => AsyncGenerator<object, void>): Response {
  const gone = new AbortController();
  const chunks = produce(gone.signal);
  let timer: ReturnType<typeof setInterval>;
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      timer = setInterval(() => controller.enqueue(Buffer.from(":\n\n")), KEEPALIVE_MS);
      const { done, value } = await chunks.next().finally(() => clearInterval(timer));
      controller.enqueue(Buffer.from(`data: ${done ? "[DONE]" : stringify(value)}\n\n`));
      if (done) controller.close();
    },
    async cancel() {
      clearInterval(timer);
      gone.abort();
      await chunks.return();
    },
  });
  return new Response(body, { headers: STREAM_HEADERS });
}
