// Turns the events of a turn into the UI messages and UI message chunks of the Vercel AI SDK.
import type { ChatEvent, ToolErrorReason } from "./transcript.js";

export type Chunks = Generator<object, void>;
type Kind = (typeof KINDS)[number];

const FAILED = "The answer failed. Check any action that it shows before you ask again.";
const KINDS = ["reasoning", "text"] as const;
/** The text of an error may reveal internals, so a browser gets only its kind. */
const TOOL_ERRORS: Record<ToolErrorReason, string> = {
  denied: "The call was denied.",
  expired: "The call was not approved in time.",
  withdrawn: "The call was withdrawn.",
  failed: "The call failed.",
};

const answerId = (turn: string) => `${turn}:answer`;
const writtenBy = (agent?: string) => (agent ? { providerMetadata: { holdfast: { agent } } } : {});
const withoutLink = (step: string) => step.replace(/@\d+$/, "");

/** Returns the assistant's message of a turn that has begun. */
export function answerMessage(turn: string, events: ChatEvent[]): object {
  const parts: object[] = [];
  const calls = new Map<string, object>();
  for (const event of events) {
    if (event.type === "response") {
      const texts = KINDS.filter((kind) => event[kind]).map((type) => ({ type, text: event[type], state: "done", ...writtenBy(event.agent) }));
      parts.push({ type: "step-start" }, ...texts);
    } else if (event.type === "tool-call") {
      parts.push({ type: `tool-${event.tool}`, toolCallId: event.id, input: event.input, state: "input-available" });
      calls.set(event.id, parts.at(-1)!);
    } else if (event.type === "tool-result") {
      Object.assign(calls.get(event.id) ?? {}, { state: "output-available", output: event.output });
    } else if (event.type === "tool-error") {
      Object.assign(calls.get(event.id) ?? {}, { state: "output-error", errorText: TOOL_ERRORS[event.reason] });
    } else if (event.type === "data") {
      parts.push({ type: `data-${event.name}`, data: event.data });
    }
  }
  const last = events.at(-1)!;
  const metadata = { turn, status: last.type === "turn-end" ? last.status : "running", events: last.index + 1 };
  return { id: answerId(turn), role: "assistant", metadata, parts };
}

/** Text is first shown as a preview from the stream. The recorded response confirms or replaces it. */
export class Renderer {
  count = 0;
  ended = false;
  waiting: string | null = null;
  readonly openCalls = new Set<string>();
  private readonly recorded = new Set<string>();
  private step?: string;
  private isStale = false;
  private readonly previewed = new Map<Kind, string>();

  /** The browser already has the first `shown` events. */
  constructor(
    readonly turn: string,
    private readonly shown = 0,
  ) {}

  start(): object {
    return { type: "start", messageId: answerId(this.turn), messageMetadata: { turn: this.turn } };
  }

  *wait(waiting: string | null): Chunks {
    if (waiting === this.waiting) return;
    this.waiting = waiting;
    yield { type: "message-metadata", messageMetadata: { waiting } };
  }

  *finish(status: string, errorText = FAILED): Chunks {
    this.ended = true;
    yield* this.wait(null);
    yield* this.discard();
    yield { type: "message-metadata", messageMetadata: { status, events: this.count } };
    yield status === "failed" ? { type: "error", errorText } : { type: "finish" };
  }

  /** A browser can discard only its last step, so one step at a time has a preview. */
  *preview(linkedStep: string, index: number, chunk: { type: Kind; text: string; agent?: string }): Chunks {
    if (!KINDS.includes(chunk.type) || typeof chunk.text !== "string") return;
    const step = withoutLink(linkedStep);
    if (index === 0 && (this.isStale || step === this.step)) yield* this.discard();
    if (index === 0 && this.step === undefined && !this.recorded.has(step)) {
      this.step = step;
      this.isStale = false;
      yield { type: "start-step" };
    }
    if (step === this.step && !this.isStale) yield* this.append(chunk.type, chunk.text, chunk.agent);
  }

  /** The text stays until something replaces it, because Stop also resets the step. */
  reset(step: string): void {
    this.isStale ||= withoutLink(step) === this.step;
  }

  private *discard(): Chunks {
    if (this.previewed.size) yield { type: "reset-step" };
    this.step = undefined;
    this.previewed.clear();
  }

  private *append(kind: Kind, delta: string, agent?: string): Chunks {
    if (!this.previewed.has(kind)) yield { type: `${kind}-start`, id: kind, ...writtenBy(agent) };
    this.previewed.set(kind, (this.previewed.get(kind) ?? "") + delta);
    yield { type: `${kind}-delta`, id: kind, delta };
  }

  *apply(events: ChatEvent[]): Chunks {
    for (const event of events) {
      if (event.index < this.count || this.ended) continue;
      this.count = event.index + 1;
      const chunks = [...this.render(event)];
      if (this.count > this.shown || this.ended) yield* chunks;
    }
  }

  private *response(event: ChatEvent & { type: "response" }): Chunks {
    this.recorded.add(event.step);
    if (!this.previewed.size || [...this.previewed].some(([kind, text]) => !event[kind].startsWith(text))) {
      yield* this.discard();
      yield { type: "start-step" };
    }
    for (const kind of KINDS) {
      const rest = event[kind].slice(this.previewed.get(kind)?.length);
      if (rest) yield* this.append(kind, rest, event.agent);
    }
    for (const kind of this.previewed.keys()) yield { type: `${kind}-end`, id: kind };
    this.step = undefined;
    this.previewed.clear();
  }

  private *render(event: ChatEvent): Chunks {
    if (event.type === "response") {
      yield* this.response(event);
    } else if (event.type === "tool-call") {
      this.openCalls.add(event.id);
      yield* this.discard();
      yield { type: "tool-input-available", toolCallId: event.id, toolName: event.tool, input: event.input };
    } else if (event.type === "tool-result" && this.openCalls.delete(event.id)) {
      yield { type: "tool-output-available", toolCallId: event.id, output: event.output };
    } else if (event.type === "tool-error" && this.openCalls.delete(event.id)) {
      yield { type: "tool-output-error", toolCallId: event.id, errorText: TOOL_ERRORS[event.reason] };
    } else if (event.type === "data") {
      yield* this.discard();
      yield { type: `data-${event.name}`, data: event.data };
    } else if (event.type === "turn-end") {
      yield* this.finish(event.status);
    }
  }
}
