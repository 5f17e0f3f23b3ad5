// Tells a stream that was cut short from the stream of a provider that sends no finish reason.
//
// docs/reference/agents.md has the rules, which holdfast/pydantic_ai/_endings.py follows too.
import { warn } from "../errors.js";
import type { Part } from "./response.js";

export interface ProviderModel {
  provider: string;
  modelId: string;
  config?: { fetch?: typeof fetch };
}

export interface Attempt {
  number: number;
  last: number;
}

const [NOTHING, MARKER, REASON] = [0, 1, 2];
const END_EVENT = /\n(data: ?\[DONE\]|(event: ?|data: ?\{"type": ?")(message_stop|response\.(completed|incomplete)))/;
const END_EVENT_CHARACTERS = 64;
const WITH_END_EVENT = /\.(responses|messages)$/;
const ATTEMPTS_IN_DOUBT = 3;
/** The best ending that this process has accepted from each model, and how many worse ones it has seen in a row. */
const habits = new Map<string, { best?: number; worse: number }>();
const warned = new Set<string>();

/** Watches one request, which must be made through `model`. */
export class Watch<Model extends ProviderModel> {
  readonly model: Model;
  private sawEnd?: boolean;
  private url = "";

  constructor(model: Model) {
    this.model = model;
    // Providers discard the end event. If their `fetch` is out of reach, the token usage takes its place.
    const { config } = model;
    const canCopy = /^_?(OpenAI|Anthropic)\w*LanguageModel\d*$/.test(model.constructor?.name) && !String(model.constructor).includes("this.#");
    if (!canCopy || !config) return;
    const watched: typeof fetch = async (...request) => this.watch(await (config.fetch ?? fetch)(...request));
    this.model = Object.create(model, { config: { value: { ...config, fetch: watched } } });
  }

  private watch(response: Response): Response {
    if (!response.ok || !response.body) return response;
    [this.sawEnd, this.url] = [false, String(response.url).split("?")[0]!];
    let text = "";
    const transform = (chunk: Uint8Array, controller: TransformStreamDefaultController) => {
      text = text.slice(-END_EVENT_CHARACTERS) + Buffer.from(chunk).toString("latin1");
      this.sawEnd ||= END_EVENT.test(text);
      controller.enqueue(chunk);
    };
    return new Response(response.body.pipeThrough(new TransformStream({ transform })), response);
  }

  /** A provider ends every stream with a finish part. If the server sent no reason, that has a placeholder. */
  private ending({ finishReason, usage }: Part): number {
    const { unified, raw } = Object(finishReason);
    if (raw != null || ["stop", "length", "content-filter", "tool-calls"].includes(unified)) return REASON;
    // These report the usage before the end too.
    const hasUsage = Object(usage).outputTokens?.total > 0 && !/^(google|vertex)|\.messages$/.test(this.model.provider);
    return (this.sawEnd ?? hasUsage) ? MARKER : NOTHING;
  }

  isWhole(content: Part[], required: boolean | undefined, attempt: Attempt): boolean {
    const finish = content.find(({ type }) => type === "finish");
    if (!finish || required === false) return finish !== undefined;
    const ending = this.ending(finish);
    if (required && ending < REASON) return false;
    const { provider, modelId } = this.model;
    const key = JSON.stringify([provider, modelId, this.url]);
    const { best, worse = 0 } = habits.get(key) ?? {};
    // Some providers give a reason only for text, or only for tool calls.
    const most = content.some(({ type }) => type === "tool-call") ? MARKER : REASON;
    if (ending < Math.min(most, best ?? MARKER)) {
      if (ending === NOTHING && (best || (this.sawEnd === false && WITH_END_EVENT.test(provider)))) return false;
      habits.set(key, { best, worse: worse + 1 });
      if (attempt.number < attempt.last && Math.min(attempt.number, worse + 1) < ATTEMPTS_IN_DOUBT) return false;
      warned.delete(key);
    }
    if (ending < REASON && !warned.has(key)) {
      warned.add(key);
      warn(
        `accepted a stream of ${modelId} without a finish reason, although it may have been cut short;` +
          " set requireFinishReason to true to refuse such streams, or to false to accept them at once",
      );
    }
    habits.set(key, { best: Math.max(best ?? NOTHING, Math.min(ending, most)), worse: 0 });
    return true;
  }
}
