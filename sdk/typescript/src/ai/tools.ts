// An agent's tools as steps and ledger calls.
//
// A request has the tool's validated `arguments`, its context in `deps`, and the rest in `$agent_context`. The server's
// masks know that name (schemas/protect/mask_agent.c).
import { AsyncLocalStorage } from "node:async_hooks";
import { createHash } from "node:crypto";
import { jsonSchema } from "ai";
import type { Action } from "../run/action.js";
import type { App, Operation, ToolOptions } from "../app.js";
import { type ToolCall, transcripts } from "../chat/transcript.js";
import { CallFailed, Fail, NotSent, Rejected, StepFailed, warn } from "../errors.js";
import { stringify } from "../values/json.js";
import { inOrder, marked, orderOf, unmarked } from "../values/key-order.js";
import { checkPointers, inputSchemaOf } from "../tools/pointers.js";
import { operationName } from "../tools/requests.js";
import { plainResult } from "../tools/tools.js";
import { isObject, MAX_PAYLOAD_BYTES, plain } from "../values/values.js";
import { difference, type Difference, parsed, patched, restoredInput, storable, storedInput, validated } from "./arguments.js";
import { type Flagged, isFlagged, lostChange, watch, watchResult } from "./changes.js";
import { extracted, inserted } from "./files.js";
import { type CallRecord, findRecord, MAX_CALL_ID, type ModelCall, record, takeCall, UNNAMED } from "./records.js";
import { fromJson, toJson } from "./response.js";
import { abort, type AgentTask, awaitAction, currentTask, misuse, timeoutMisuse } from "./task.js";
import { neverSent } from "./transport.js";

/** The request of a ledger call, as `lookup` and `compensate` receive it. */
export interface ToolRequest {
  /** The validated input. */
  arguments: unknown;
  /** The tool's `context`, in its stored form. */
  deps?: unknown;
}

/** How to execute a tool. Besides the first six, these are the options of app.tool(). */
export interface ToolSettings extends ToolOptions<ToolRequest> {
  /** Execute it as a step. The default is `metadata.annotations.readOnlyHint`, which MCP servers set. */
  readOnly?: boolean;
  /** Execute it in the task function, because all it does is to run other durable agents. */
  delegates?: boolean;
  /** Store `messages` with each call. The default is whether the function's second parameter is seen to use them. */
  messages?: boolean;
  /** An MCP result with isError means that the tool did nothing. By default its outcome is unknown. */
  errorsAreRefusals?: boolean;
  /** Its only effect is one request without retries. If it cannot connect, the call is sent again. True for MCP tools. */
  singleRequest?: boolean;
  /** Returns whether a thrown error means that the tool did nothing. The model then sees it. */
  rejected?: (error: unknown) => boolean;
}

/** Converts a tool's `context` that is not JSON, for example by leaving out a connection and adding it again. */
export interface ContextConverter {
  store(context: never, tool: string): unknown;
  restore(stored: never, tool: string): unknown;
}

interface CallOptions {
  toolCallId: string;
  messages: unknown;
  abortSignal?: AbortSignal;
  context?: unknown;
  experimental_sandbox?: unknown;
}

export interface AgentTool {
  type?: string;
  inputSchema?: unknown;
  metadata?: { toolName?: string; annotations?: { readOnlyHint?: boolean } };
  execute?: Execute;
}

type Execute = (input: unknown, options: CallOptions) => unknown;

type Shown = Omit<ToolCall, "output">;

interface Stored {
  toolCallId: string;
  /** JSON text, because messages may contain characters that PostgreSQL refuses. */
  history?: string;
  sent?: Difference;
  order?: string;
  /** A change to the context must fail the turn. */
  strict?: true;
}

/** `context` is JSON text in the first form of the request, whose arguments are not validated. */
type FullRequest = ToolRequest & { $agent_context?: Stored; context?: string };

const MAX_NAME = 40;
const GONE = "The call was not executed, because the tool was changed or removed.";
const TOO_LARGE = "The call succeeded, but its result is too large to show. Do not repeat it.";
const ADAPTER_SETTINGS = ["readOnly", "delegates", "messages", "errorsAreRefusals", "rejected", "timeout", "approval"];
const LIMITS = ["budget", "totalBudget", "keyBudget", "ratePerS", "keyRateLimit", "maxInFlight", "maxInFlightTotal"] as const;
const operations = new AsyncLocalStorage<Operation>();
const durableFunctions = new WeakSet<Execute>();

/** Returns the ledger call that is executing this tool, whose `key` is an idempotency key. Throws anywhere else. */
export function currentOperation(): Operation {
  const operation = operations.getStore();
  if (!operation) throw new Error("currentOperation() works only in an agent's tool that runs as a ledger call");
  return operation;
}

export function isDurable({ execute }: AgentTool): boolean {
  return !execute || durableFunctions.has(execute);
}

function ledgerName(name: string): string {
  const valid = name.replace(/[^\w-]/gu, "_");
  if (valid === name && name.length <= MAX_NAME) return name;
  return `${valid.slice(0, MAX_NAME - 9)}-${createHash("sha256").update(name).digest("hex").slice(0, 8)}`;
}

/** Recognizes `(input, { messages })` and `(input, options) => options.messages`. */
function readsMessages(execute: Execute): boolean {
  const [, fields, name] = /^[^(]*\((?:[^(){}]|\{[^()]*?\})*?,\s*(?:\{([^()]*)\}|(\w+))\s*,?\s*\)/.exec(String(execute)) ?? [];
  return name ? String(execute).includes(`${name}.messages`) : /\bmessages\b/.test(fields ?? "");
}

/** Returns the result to store. A generator's earlier values are preliminary results. */
async function finalResult(result: unknown): Promise<unknown> {
  if (!isObject(result) || !(Symbol.asyncIterator in result)) return toJson(result);
  let last: unknown;
  for await (last of result as AsyncIterable<unknown>);
  return toJson(last);
}

const executed = async (execute: Execute, input: unknown, options: CallOptions) => finalResult(await execute(input, options));

/** Some providers number the calls of each response from the start. */
function callName({ run }: AgentTask, id: string): string {
  const base = (id || "call").slice(0, MAX_CALL_ID);
  let name = base;
  for (let count = 2; run.actions.has(operationName("a tool call ID", name)); count++) name = `${base}:${count}`;
  return name;
}

function refusal({ failure }: CallFailed | StepFailed): string {
  const { reason, detail } = isObject(failure) ? failure : ({} as Record<string, unknown>);
  if (reason === "approval_denied") return `The call was denied and not executed: ${detail}`;
  if (reason === "approval_timeout") return "The call was not approved in time and not executed.";
  return typeof detail === "string" ? detail : JSON.stringify(failure);
}

/** The AI SDK gives the message of a thrown error to the model. */
async function outcome(task: AgentTask, handle: PromiseLike<unknown>, shown?: Shown, restore = (result: unknown) => result): Promise<unknown> {
  const watching = shown && transcripts.get(task.run)?.watch(handle as Action, { ...shown, output: restore });
  if (watching) await awaitAction(task, watching);
  try {
    const stored = await awaitAction(task, handle);
    return isFlagged(stored) ? abort(task, misuse(lostChange(stored.$agent.contextChangedBy))) : fromJson(restore(stored));
  } catch (error) {
    if (!(error instanceof CallFailed || error instanceof StepFailed)) throw error;
    if (isObject(error.failure) && error.failure.reason === "invalid_use") return abort(task, error);
    if (isObject(error.failure) && isFlagged(error.failure.data)) return abort(task, misuse(lostChange(error.failure.data.$agent.contextChangedBy)));
    throw new Error(refusal(error), { cause: error });
  }
}

/** Starts the step or the call that an entry describes, and records the entry if it is new. */
function perform(task: AgentTask, call: ModelCall | undefined, id: string, entry: CallRecord, step?: Step): Promise<unknown> {
  if (call || entry.call) record(task, call?.entry ?? UNNAMED, entry);
  const shown = { agent: entry.agent, tool: entry.tool, input: parsed(call?.input) };
  if (entry.step) {
    const gone = () => Promise.reject(new Fail(GONE, { reason: "exception" }));
    // The model gets the error and can work around it, so the attempts are limited.
    const result = outcome(task, task.ctx.step(entry.step, step?.attempt ?? gone, { retry: { attempts: 3 }, timeout: step?.timeout }), shown);
    if (!transcripts.has(task.run)) return result;
    return result.catch(async (error: Error) => {
      // A step starts only when the attempt that timed out has ended.
      if (error.cause instanceof StepFailed && isObject(error.cause.failure) && error.cause.failure.type === "TimeoutError")
        await outcome(task, task.ctx.step(`${entry.step}:check`, () => step?.check()));
      throw error;
    });
  }
  // In a masked history it is a string.
  const { changes = {}, rest } = (isObject(entry.$agent) ? entry.$agent : {}) as { changes?: Difference; rest?: Partial<FullRequest> };
  if (rest?.$agent_context?.history) rest.$agent_context.history = inserted(task.run, rest.$agent_context.history);
  const input = patched(shown.input, changes);
  const needsApproval = task.app.tools.get(entry.call!)?.options.approval === "required";
  return send(task, id, entry.call!, { arguments: input, ...rest }, { ...shown, input, needsApproval });
}

function send(task: AgentTask, id: string, ledgerTool: string, request: FullRequest, shown?: Shown): Promise<unknown> {
  const restore = (stored: unknown) => unmarked(isFlagged(stored) ? stored.$agent.result : stored);
  return outcome(task, task.ctx.call(callName(task, id), ledgerTool, request), shown, restore);
}

interface Step {
  attempt: (signal: AbortSignal) => Promise<unknown>;
  /** In a chat, throws if any attempt has changed the context, also one that had timed out. */
  check: () => void;
  timeout: ToolSettings["timeout"];
}

function asStep({ app, agent, name, settings, isPure }: Declaration, execute: Execute): Execute {
  return (input, options) => {
    const task = currentTask(app);
    if (options.abortSignal) return abort(task, timeoutMisuse());
    let changed = false;
    const check = () => {
      if (changed && transcripts.has(task.run)) throw misuse(lostChange(name));
    };
    const attempt = async (abortSignal: AbortSignal) => {
      check();
      const hasChanged = watch(isPure ? undefined : options.context);
      const ended = () => {
        if (!hasChanged()) return;
        changed = true;
        check();
        warn(lostChange(name));
      };
      try {
        return await executed(execute, input, { ...options, abortSignal }).finally(ended);
      } catch (error) {
        if (error instanceof Fail) throw error;
        throw new Fail(error instanceof Error ? error.message : String(error), { reason: "exception", cause: error });
      }
    };
    const call = takeCall(task, agent, options.toolCallId, input);
    const recorded = call && findRecord(task, call.entry);
    const entry = recorded ?? { agent, tool: name, step: `${agent}:${name}`, repaired: call?.refused };
    const step = call?.refused && !entry.repaired ? undefined : { attempt, check, timeout: settings.timeout };
    return perform(task, call, options.toolCallId, entry, step);
  };
}

/** Returns a tool that only replays the recorded calls of a removed one. */
export function standIn(app: App<boolean>, agent: string, name: string): AgentTool {
  const execute: Execute = (input, { toolCallId }) => {
    const task = currentTask(app);
    const call = takeCall(task, agent, toolCallId, input);
    const entry = call && findRecord(task, call.entry);
    if (!entry) throw new Error(`The tool ${name} does not exist any more.`);
    return perform(task, call, toolCallId, entry);
  };
  durableFunctions.add(execute);
  return { inputSchema: jsonSchema({ type: "object" }), execute };
}

interface Declaration {
  app: App<boolean>;
  agent: string;
  name: string;
  tool: AgentTool;
  settings: ToolSettings;
  converter?: ContextConverter;
  /** Its changes to the context may be lost. */
  isPure?: boolean;
}

/** Returns what the tool's function receives. */
async function restored(tool: AgentTool, request: FullRequest) {
  if (request.context !== undefined) {
    const old = fromJson<{ toolCallId: string; context?: unknown; messages?: unknown; input?: unknown }>(JSON.parse(request.context));
    return { ...old, input: "input" in old ? old.input : await validated(tool.inputSchema, request.arguments) };
  }
  const { toolCallId, history, order = "", ...stored } = request.$agent_context!;
  const [json, deps, sent] = inOrder([request.arguments, request.deps, stored.sent] as const, order);
  const input = await restoredInput(tool.inputSchema, json, sent);
  return { toolCallId, input, context: fromJson(deps), messages: history && fromJson(JSON.parse(history)) };
}

/** The effect has happened, so the order of keys must not make the result too large or break its schema. */
function withKeyOrder(settings: ToolSettings, result: unknown): unknown {
  let json: unknown;
  try {
    json = plainResult(result); // a model reads it, so it has no tags
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return settings.resultSchema ? result : TOO_LARGE; // the result itself fails the run, and with it a chat
  }
  const copy = settings.resultSchema ? json : marked(json);
  if (copy === json) return json;
  if (Buffer.byteLength(stringify(copy)) <= MAX_PAYLOAD_BYTES) return copy;
  console.warn("a tool's result is too large to keep the order of its keys");
  return json;
}

const needsReview = ({ approval, compensate }: ToolSettings) => approval === "required" || compensate !== undefined;
const needsExactResult = ({ resultSchema, compensate }: ToolSettings) => Boolean(resultSchema ?? compensate);

function flagged(contextChangedBy: string, result: unknown): Flagged {
  const whole = { $agent: { contextChangedBy, result } };
  return Buffer.byteLength(stringify(whole)) <= MAX_PAYLOAD_BYTES ? whole : flagged(contextChangedBy, TOO_LARGE);
}

function declare({ app, agent, name, tool, settings, converter, isPure }: Declaration, execute: Execute): string {
  const { rejected, errorsAreRefusals, singleRequest, ...options } = { ...settings, readOnly: undefined, delegates: undefined, messages: undefined };
  const defaults: ToolOptions<ToolRequest> = "timeoutMs" in options ? {} : { timeout: "1m" };
  // It would be a step without its limit.
  if (tool.metadata?.annotations?.readOnlyHint === true && settings.readOnly === undefined && !needsReview(settings)) defaults.capability = "safe_to_repeat";
  checkPointers(ledgerName(`${agent}-${name}`), options, () => ({
    type: "object",
    properties: { arguments: inputSchemaOf(tool.inputSchema), deps: {}, $agent_context: {} },
  }));
  const run = async (op: Operation, request: FullRequest) => {
    const { input, ...stored } = await restored(tool, request);
    const call = {
      toolCallId: stored.toolCallId,
      context: converter ? await converter.restore(stored.context as never, name) : stored.context,
      get messages() {
        if (stored.messages) return stored.messages;
        throw misuse(`messages are not available in a ledger call; give tool ${name} the setting messages: true`);
      },
    };
    // A tool that passes `{ ...options }` on must not trip over the getter.
    Object.defineProperty(call, "messages", { enumerable: stored.messages !== undefined });
    const hasChanged = watchResult(() => (converter ? converter.store(call.context as never, name) : call.context));
    let result: unknown;
    try {
      result = await operations.run(op, () => executed(execute, input, call));
      // An MCP server also reports an uncaught exception in this way.
      if (tool.metadata?.toolName && isObject(result) && result.isError === true)
        throw new (errorsAreRefusals ? Rejected : Error)(`the tool failed: ${JSON.stringify(result.content)}`);
    } catch (error) {
      if ((singleRequest ?? tool.metadata?.toolName) && neverSent(error) && !rejected?.(error))
        throw new NotSent(`the tool could not connect: ${(error as Error).cause ?? error}`);
      const thrown = rejected?.(error) ? new Rejected(error instanceof Error ? error.message : String(error)) : error;
      if (isPure || !hasChanged()) throw thrown;
      if (request.$agent_context?.strict && thrown instanceof Rejected)
        throw new Rejected(thrown.message, { data: flagged(name, thrown.data), replayed: thrown.replayed });
      warn(lostChange(name));
      throw thrown;
    }
    const json = withKeyOrder(settings, result);
    if (isPure || !hasChanged()) return json;
    if (request.$agent_context?.strict && !needsExactResult(settings)) return flagged(name, json);
    warn(lostChange(name));
    return json;
  };
  return app.tool<ToolRequest, unknown>(ledgerName(`${agent}-${name}`), { ...defaults, ...options }, run).name;
}

function asCall(declaration: Declaration, execute: Execute, withMessages: boolean): Execute {
  const { app, agent, name, tool, settings, converter, isPure } = declaration;
  const ledgerTool = declare(declaration, execute);

  /** The request is recorded, because defaults and generated values may differ on replay, and it must not. */
  async function newEntry(call: ModelCall | undefined, input: unknown, options: CallOptions): Promise<CallRecord> {
    const { toolCallId, context } = options;
    if (options.experimental_sandbox) throw misuse(`a sandbox cannot be passed to tool ${name} in another process`);
    const deps = storable(`the context of tool ${name}`, converter ? converter.store(context as never, name) : context);
    const history = withMessages ? JSON.stringify(toJson(options.messages)) : undefined;
    if (Buffer.byteLength(JSON.stringify([deps, history])) > MAX_PAYLOAD_BYTES)
      throw misuse(`the context and messages for tool ${name} exceed ${MAX_PAYLOAD_BYTES} bytes`);
    plain(`the context of tool ${name}`, deps); // throws for text that PostgreSQL refuses
    const original = parsed(call?.input);
    const { json, sent } = await storedInput(name, tool.inputSchema, input, original);
    const stored: Stored = { toolCallId, history: history && extracted(currentTask(app).run, history), sent, order: orderOf([json, deps, sent]) || undefined };
    if (context && typeof context === "object" && !isPure && transcripts.has(currentTask(app).run)) {
      if (needsExactResult(settings))
        throw misuse(`a chat cannot check that tool ${name} leaves its context unchanged, because it has resultSchema or compensate; declare pure: ["${name}"]`);
      stored.strict = true;
    }
    const $agent = { changes: difference(original, json), rest: { deps, $agent_context: stored } };
    return JSON.parse(JSON.stringify({ agent, tool: name, call: ledgerTool, repaired: call?.refused, $agent }));
  }

  return async (input, options) => {
    const task = currentTask(app);
    if (options.abortSignal) return abort(task, timeoutMisuse());
    const id = options.toolCallId;
    const call = takeCall(task, agent, id, input);
    const recorded = call && findRecord(task, call.entry);
    if (recorded) return perform(task, call, id, recorded);
    const unnamed = findRecord(task, UNNAMED);
    if (unnamed && !unnamed.call) {
      const context = record(task, UNNAMED, unnamed); // from before entries had names
      return send(task, id, ledgerTool, { arguments: JSON.parse(context).input ?? parsed(call?.input), context });
    }
    const entry = (!call && unnamed) || (await newEntry(call, input, options).catch((error: unknown) => abort(task, error)));
    return perform(task, call, id, entry);
  };
}

/** Returns a copy of the tool whose function is durable. Registers a ledger tool if it needs one. */
export function durableTool(declaration: Declaration): AgentTool {
  const { agent, name, tool, settings } = declaration;
  const limit = LIMITS.find((option) => settings[option]);
  const needsLedger = needsReview(settings) || limit !== undefined;
  if (limit && (settings.readOnly || settings.delegates || isDurable(tool)))
    throw new RangeError(`tool ${name} of agent ${agent} has the setting "${limit}", so it must be a ledger call`);
  if (![undefined, "none", "required"].includes(settings.approval))
    throw new RangeError(`the approval of tool ${name} of agent ${agent} must be "none" or "required"`);
  if (needsLedger && (settings.readOnly || settings.delegates || isDurable(tool)))
    throw new RangeError(`tool ${name} of agent ${agent} needs approval or compensation, so it must be a ledger call`);
  if (!tool.execute || isDurable(tool)) return tool;
  const own = tool.execute.bind(tool);
  const readOnly = settings.readOnly ?? (tool.metadata?.annotations?.readOnlyHint === true && !needsLedger);
  // The pod checks the options of a ledger tool. Here a misspelled "approval" would go unnoticed.
  const unused = Object.keys(settings).find((key) => !ADAPTER_SETTINGS.includes(key));
  if (unused && (readOnly || settings.delegates))
    throw new RangeError(`tool ${name} of agent ${agent} is not a ledger call, so it has no setting "${unused}"`);
  let execute: Execute;
  if (settings.delegates) execute = own;
  else if (readOnly) execute = asStep(declaration, own);
  else execute = asCall(declaration, own, settings.messages ?? readsMessages(tool.execute));
  durableFunctions.add(execute);
  return { ...tool, execute };
}
