// Model requests as steps.
import { APICallError, gateway, wrapLanguageModel } from "ai";
import { maxAttempts, ModelBusy } from "../run/attempts.js";
import type { Action } from "../run/action.js";
import type { App } from "../app.js";
import { type AddText, transcripts } from "../chat/transcript.js";
import type { StepOptions } from "../context.js";
import { Fail, StepFailed } from "../errors.js";
import { writeChunk } from "../run/live.js";
import { isObject } from "../values/values.js";
import { entryName } from "./records.js";
import { append, asGenerated, asStreamed, expanded, fromJson, type Part, type Response, separateCallIds, toJson } from "./response.js";
import { abort, type AgentTask, awaitAction, currentTask, misuse, timeoutMisuse } from "./task.js";

interface Params {
  abortSignal?: AbortSignal;
  tools?: { type: string; name: string }[];
  toolChoice?: unknown;
}

interface Model {
  doGenerate(params: Params): PromiseLike<Response>;
  doStream(params: Params): PromiseLike<{ stream: ReadableStream<Part>; response?: object }>;
}

/** It calls `responded` once the provider has answered with a success. */
type Request = (model: Model, params: Params, responded: () => void, settings: ModelSettings, draft?: AddText) => Promise<Response>;

export interface ModelSettings extends StepOptions {
  app: App<boolean>;
  agent: string;
  requireFinishReason?: boolean;
  /** Returns whether the adapter has seen a tool of this name. */
  knows: (tool: string) => boolean;
  /** Returns the names of the current run's stand-ins for removed tools. */
  removed: () => string[];
}

const RETRY = { delay: "2s" };
const NO_FINISH_REASON =
  "the model's stream ended without a finish reason; if this provider never sends one, set requireFinishReason: false";
const MAX_RETRY_AFTER_MS = 3_600_000;
const ACCOUNT_STATUSES = [401, 402, 403];
const ACCOUNT_MESSAGES = /credit balance is too low|reached your specified (workspace )?API usage limits|API_KEY_INVALID/; // sent with 400
const UNUSABLE_RESPONSE = /^AI_(InvalidResponseData|JSONParse|TypeValidation|EmptyResponseBody|NoContentGenerated)Error/;
const MAX_BODY_CHARACTERS = 20_000;
const CHUNK = /[^]{1,20000}/gu; // fits the limit of a chunk even if every character is escaped
const CHUNK_TYPES: Record<string, "text" | "reasoning"> = { "text-delta": "text", "reasoning-delta": "reasoning" };
const durableModels = new WeakSet<object>();

const generate: Request = async (model, params, responded) => {
  const result = await model.doGenerate(params);
  responded();
  // The request holds the whole conversation, and the body repeats the content.
  return { ...result, request: undefined, response: { ...result.response, body: undefined } };
};

/** A provider ends every stream with a finish part. If the server sent no reason, that has a placeholder. */
function hasReason({ finishReason }: Part): boolean {
  const { unified, raw } = Object(finishReason);
  return raw != null || ["stop", "length", "content-filter", "tool-calls"].includes(unified);
}

const stream: Request = async (model, params, responded, { agent, requireFinishReason = true }, draft) => {
  const { stream, response } = await model.doStream(params);
  responded();
  const content: Part[] = [];
  for await (const part of stream) {
    if (part.type === "error") throw part.error;
    const type = CHUNK_TYPES[part.type];
    if (type) for (const text of part.delta?.match(CHUNK) ?? []) writeChunk({ type, text, agent });
    if (type && part.delta) draft?.(type, part.delta);
    append(content, part);
  }
  const finish = content.find(({ type }) => type === "finish");
  if (!finish || (requireFinishReason && !hasReason(finish))) throw new Error(NO_FINISH_REASON);
  return { content, response };
};

function retryAfterMs(headers: Record<string, string> = {}): number | undefined {
  const after = headers["retry-after"] ?? "";
  const times = [parseFloat(headers["retry-after-ms"] ?? ""), Number(after || NaN) * 1000, Date.parse(after) - Date.now()];
  const ms = times.find(Number.isFinite);
  return ms === undefined ? undefined : Math.min(ms, MAX_RETRY_AFTER_MS);
}

/** Returns whether the provider answered with a success, whose body was then broken off or refused. */
function followsSuccess(error: unknown): boolean {
  const status = [error, isObject(error) && error.cause].find(APICallError.isInstance)?.statusCode;
  return status === undefined ? UNUSABLE_RESPONSE.test(String(error)) : status >= 200 && status < 300;
}

/** Returns the error that tells the step whether and when to try again. */
function classified(error: unknown, isLast: boolean, waitsForAccount: boolean): unknown {
  const api = [error, isObject(error) && error.cause].find(APICallError.isInstance);
  const status = api?.statusCode ?? 0;
  // A connection that breaks after the headers is reported with their status, as not retryable.
  const refused = api ? !api.isRetryable && status >= 400 : /^AI_(LoadAPIKey|Invalid(Prompt|Argument)|Unsupported)/.test(String(error));
  const detail = isObject(error) && typeof error.message === "string" ? error.message : String(error);
  const ofAccount = api ? ACCOUNT_STATUSES.includes(status) || ACCOUNT_MESSAGES.test(api.responseBody ?? "") : String(error).startsWith("AI_LoadAPIKey");
  if ((refused && !(ofAccount && waitsForAccount)) || isLast) {
    const body = api?.responseBody?.slice(0, MAX_BODY_CHARACTERS);
    const data = api && JSON.stringify({ url: api.url.split("?")[0], statusCode: api.statusCode, responseBody: body });
    return new Fail(detail, { reason: "exception", data, cause: error });
  }
  const ms = retryAfterMs(api?.responseHeaders);
  return ms === undefined ? error : new ModelBusy(ms, detail);
}

/** Lets APICallError.isInstance() recognize a recorded failure. The step has already used its attempts. */
function restored(error: unknown): unknown {
  if (!(error instanceof StepFailed && isObject(error.failure) && typeof error.failure.data === "string")) return error;
  return Object.assign(error, new APICallError({ ...JSON.parse(error.failure.data), isRetryable: false }));
}

function withoutTools(params: Params, names: string[]): Params {
  if (!names.length) return params;
  const tools = params.tools?.filter(({ name }) => !names.includes(name));
  return tools?.length ? { ...params, tools } : { ...params, tools: undefined, toolChoice: undefined };
}

async function recorded(task: AgentTask, settings: ModelSettings, request: Request, model: Model, given: Params) {
  if (given.abortSignal) return abort(task, timeoutMisuse());
  const params = withoutTools(given, settings.removed());
  const unknown = params.tools?.find(({ type, name }) => type === "function" && !settings.knows(name));
  if (unknown) return abort(task, misuse(`tool ${unknown.name} would not be durable; pass it to durable()`));
  const retry = { ...RETRY, attempts: maxAttempts(task.run), ...settings.retry };
  const attempt = async (abortSignal: AbortSignal) => {
    const number = (task.run.journal.attempts.get(name)?.failures ?? 0) + 1;
    const responded = () => void (step.billed ||= !abortSignal.aborted);
    step.billed = false;
    try {
      const draft = transcripts.get(task.run)?.beginDraft(step, settings.agent);
      const response = await request(model, { ...params, abortSignal }, responded, settings, draft);
      separateCallIds(response.content);
      return toJson(response);
    } catch (error) {
      if (followsSuccess(error)) responded();
      throw classified(error, number >= retry.attempts, !transcripts.has(task.run));
    }
  };
  const handle = task.ctx.step(`${settings.agent}:model`, attempt, { retry, timeout: settings.timeout });
  const step = handle as Action;
  const { name } = step;
  step.abortable = true;
  try {
    const response = fromJson<Response>(await awaitAction(task, handle));
    for (const part of response.content) {
      if (part.type !== "tool-call" || part.providerExecuted) continue;
      if (task.run.context.masked && part.input === "[masked]") part.input = "{}"; // in an exported history
      const id = part.toolCallId!;
      task.pending.push({ entry: entryName(name, id), agent: settings.agent, id, tool: part.toolName!, input: part.input! });
    }
    const transcript = transcripts.get(task.run);
    if (transcript) {
      const { content } = asGenerated(response);
      const all = (kind: string) => content.map(({ type, text }) => (type === kind ? text : "")).join("");
      await awaitAction(task, transcript.responded(settings.agent, name, all("text"), all("reasoning")));
    }
    return response;
  } catch (error) {
    throw restored(error);
  } finally {
    task.last = { step, ids: 0 };
  }
}

export const isDurableModel = (model: unknown): model is object => isObject(model) && durableModels.has(model);

/** `model` is a language model or the ID of one. */
export function durableModel(model: unknown, settings: ModelSettings): object {
  if (isDurableModel(model)) return model;
  const provider = (globalThis as { AI_SDK_DEFAULT_PROVIDER?: typeof gateway }).AI_SDK_DEFAULT_PROVIDER ?? gateway;
  const wrapped = wrapLanguageModel({
    model: typeof model === "string" ? provider.languageModel(model) : model,
    middleware: {
      wrapGenerate: async (call: { model: Model; params: Params }) =>
        asGenerated(await recorded(currentTask(settings.app), settings, generate, call.model, call.params)),
      async wrapStream(call: { model: Model; params: Params }) {
        const result = await recorded(currentTask(settings.app), settings, stream, call.model, call.params);
        const start = (controller: ReadableStreamDefaultController<Part>) => {
          for (const part of expanded(asStreamed(result))) controller.enqueue(part);
          controller.close();
        };
        return { stream: new ReadableStream({ start }), response: result.response };
      },
    },
  });
  durableModels.add(wrapped);
  return wrapped;
}
