// The events of a chat's turn. Steps publish them, so each is both a chunk and a recorded result.
//
// docs/guides/chat.md lists them. The server's masks know "tool-call" and "tool-result".
import type { Action } from "../run/action.js";
import type { Context } from "../context.js";
import { ActionFailed, StepFailed } from "../errors.js";
import { stringify } from "../values/json.js";
import { writeChunk } from "../run/live.js";
import type { Run } from "../run/replay.js";
import { isObject, plain } from "../values/values.js";
import type { Message } from "./turn.js";

export type ToolErrorReason = "denied" | "expired" | "withdrawn" | "failed";
export type Status = "running" | "done" | "stopped" | "failed";

type Content =
  | { type: "turn-start"; turn: string; retry?: string; message: Message }
  | { type: "response"; agent: string; step: string; text: string; reasoning: string }
  | { type: "tool-call"; agent: string; id: string; tool: string; input: unknown }
  | { type: "tool-result"; agent: string; id: string; output: unknown }
  | { type: "tool-error"; agent: string; id: string; reason: ToolErrorReason }
  | { type: "data"; name: string; data: unknown }
  | { type: "turn-end"; turn: string; status: Status };

export type ChatEvent = Content & { index: number };

export type AddText = (kind: "text" | "reasoning", text: string) => void;
type Draft = Content & { type: "response" };

export interface ToolCall {
  agent: string;
  tool: string;
  input: unknown;
  needsApproval?: boolean;
  /** Makes the value to show from the recorded result. */
  output: (result: unknown) => unknown;
}

export const STEP = "$chat:";
const DRAFTS = `${STEP}drafts`;
const MAX_SHOWN = 20_000;
export const MAX_NOTED = 2000;
const NOT_SHOWN = "[not shown]";
const REASONS: Record<string, ToolErrorReason> = { approval_denied: "denied", approval_timeout: "expired" };

/** Has the runs that are answering a message. */
export const transcripts = new WeakMap<Run, Transcript>();

export const storable = (text: string): string => text.replace(/[\0\p{Surrogate}]/gu, "\ufffd");

/** Replaces the lone surrogates in the text of stringify(), which escapes no others. Providers refuse them. */
export const wellFormed = (json: string): string =>
  json.includes("\\ud") ? json.replace(/\\(?:\\|(ud[89a-f]..))/g, (escape, lone) => (lone ? "\ufffd" : escape)) : json;

export const clipped = (text: string): string => (text.length <= MAX_SHOWN ? text : `${storable(text.slice(0, MAX_SHOWN))} [shortened]`);

export function shown(value: unknown): unknown {
  try {
    const json = plain("the value", value ?? null);
    return stringify(json).length <= MAX_SHOWN ? json : NOT_SHOWN;
  } catch {
    return NOT_SHOWN;
  }
}

export class Transcript {
  readonly events: ChatEvent[] = [];
  /** Whatever is left of an agent must not go on. */
  interrupted = false;
  /** Fails the turn, whatever its function is waiting for. */
  fail?: (error: unknown) => void;
  private published = 0;
  private readonly open = new Map<Action, ToolCall>();
  private readonly drafts = new Map<Action, Draft>();
  private readonly effects: string[] = [];

  constructor(
    private readonly run: Run,
    private readonly ctx: Context,
    /** The fields that identify the turn in the run's state. */
    private readonly turn: object,
  ) {}

  add(content: Content): void {
    this.events.push({ ...content, index: this.events.length });
  }

  /** A step that a Stop prevents leaves its events to the next one. */
  async publish(name: string, chunks: object[] = [], status: Status = "running"): Promise<void> {
    const [events, count] = [this.events.slice(this.published), this.events.length];
    const write = () => {
      for (const event of [...events, ...chunks]) {
        try {
          writeChunk(event);
        } catch (error) {
          if (!(error instanceof RangeError)) throw error; // readers take a large event from the result
        }
      }
      return events;
    };
    try {
      await this.ctx.step(STEP + name, write);
    } catch (error) {
      if (!(error instanceof StepFailed)) throw error;
    }
    if (count < this.published) return;
    this.published = count;
    this.run.setState({ ...this.turn, status, events: count });
  }

  async responded(agent: string, step: string, text: string, reasoning: string): Promise<void> {
    if (!text && !reasoning) return;
    this.add({ type: "response", agent, step, text: storable(text), reasoning: storable(reasoning) });
    await this.publish(step);
  }

  /** Publishes the start and the outcome of a tool's step or ledger call. */
  async watch(action: Action, call: ToolCall): Promise<void> {
    const fields = { agent: call.agent, id: action.name, tool: call.tool };
    this.open.set(action, call);
    this.add({ type: "tool-call", ...fields, input: shown(call.input) });
    await this.publish(`call:${action.name}`, call.needsApproval ? [{ type: "approval-request", ...fields }] : []);
    await this.finish(action, call);
    if (!this.interrupted) await this.publish(`result:${action.name}`);
  }

  private async finish(action: Action, call: ToolCall): Promise<void> {
    const fields = { agent: call.agent, id: action.name };
    let event: Content, outcome: string;
    try {
      const output = call.output(await action);
      outcome = `returned ${stringify(output ?? null)}`;
      event = { type: "tool-result", ...fields, output: shown(output) };
    } catch (error) {
      if (!(error instanceof ActionFailed)) throw error;
      const failure = isObject(error.failure) ? error.failure : {};
      const reason = this.whyUnsent(action) ?? "failed";
      outcome = reason === "failed" ? `failed: ${failure.detail ?? stringify(failure)}` : `The call was ${reason} and not executed.`;
      event = { type: "tool-error", ...fields, reason };
    }
    if (!this.open.delete(action)) return;
    this.add(event);
    if (action.kind === "call")
      this.effects.push(storable(`${call.tool}(${stringify(call.input ?? null).slice(0, MAX_NOTED)}): ${outcome.slice(0, MAX_NOTED)}`));
  }

  private whyUnsent(action: Action): ToolErrorReason | undefined {
    return this.run.wasCancelled(action) ? "withdrawn" : REASONS[String(Object(action.error?.failure).reason)];
  }

  /** Returns whether a ledger call or child task of the turn may have been sent. */
  hasSent(): boolean {
    return [...this.run.actions.values()].some((action) => ["call", "child"].includes(action.kind) && !this.whyUnsent(action));
  }

  /** Collects the text of one attempt. As on the page, its first piece replaces the last attempt's. */
  beginDraft(step: Action, agent: string): AddText {
    const draft: Draft = { type: "response", agent, step: step.name, text: "", reasoning: "" };
    return (kind, text) => {
      this.drafts.set(step, draft);
      draft[kind] += text;
    };
  }

  /** Adds the text of the unfinished model requests to the answer. Only this process has it, so it is recorded. */
  keepDrafts(): void {
    const { run } = this;
    const drafts = [...this.drafts].flatMap(([{ done }, one]) => (done ? [] : { ...one, text: storable(one.text), reasoning: storable(one.reasoning) }));
    if (run.journal.starts.has(DRAFTS) || (drafts.length && !run.journal.replaying))
      for (const draft of run.start(run.create("value", DRAFTS), drafts)) this.add(draft);
  }

  /** Withdraws the unapproved calls of an interrupted turn and waits for the others. Returns a note for the model. */
  async settle(): Promise<string> {
    this.interrupted = true;
    for (const action of this.run.actions.values()) action.givenUp = true;
    await this.publish("interrupted");
    for (const [action, call] of this.open) {
      if (action.kind === "call") await this.finish(action, call);
      else this.add({ type: "tool-error", agent: call.agent, id: action.name, reason: "withdrawn" });
      this.open.delete(action);
    }
    const said = this.events.flatMap((event) => (event.type === "response" && event.text) || []);
    const effects = this.effects.length ? ["Its tool calls ended as follows.", ...this.effects] : [];
    return [...said, "[This answer was interrupted.]", ...effects].join("\n");
  }
}
