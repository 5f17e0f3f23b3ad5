// An agent's tools as steps and ledger calls.
//
// A request has the tool's `arguments`, and in `context` the JSON text of what else its function receives.
import { AsyncLocalStorage } from "node:async_hooks";
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { asSchema } from "ai";
import type { App, Operation, ToolOptions } from "../app.js";
import { CallFailed, Fail, Rejected, StepFailed } from "../errors.js";
import { operationName } from "../requests.js";
import { isObject, MAX_PAYLOAD_BYTES } from "../values.js";
import { fromJson, toJson } from "./response.js";
import { abort, type AgentTask, awaitAction, currentTask, misuse } from "./task.js";

/** The request of a ledger call, as `lookup` and `compensate` receive it. */
export interface ToolRequest {
  arguments: unknown;
  context: string;
}

/** How to execute a tool. Besides the first five, these are the options of app.tool(). */
export interface ToolSettings extends ToolOptions<ToolRequest> {
  /** Execute it as a step. The default is `metadata.annotations.readOnlyHint`, which MCP servers set. */
  readOnly?: boolean;
  /** Execute it in the task function, because all it does is to run other durable agents. */
  delegates?: boolean;
  /** Store `messages` with each call. The default is whether the function's second parameter is seen to use them. */
  messages?: boolean;
  /** An MCP result with isError means that the tool did nothing. By default its outcome is unknown. */
  errorsAreRefusals?: boolean;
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
  inputSchema?: unknown;
  metadata?: { toolName?: string; annotations?: { readOnlyHint?: boolean } };
  execute?: Execute;
}

type Execute = (input: unknown, options: CallOptions) => unknown;

/** `input` is set if the arguments have been validated already. */
interface Stored {
  toolCallId: string;
  context?: unknown;
  messages?: unknown;
  input?: unknown;
}

const MAX_NAME = 40;
const MAX_CALL_ID = 900;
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

async function validated(tool: AgentTool, input: unknown): Promise<unknown> {
  const result = (await asSchema(tool.inputSchema).validate?.(input)) ?? { success: true, value: input };
  if (!result.success) throw new Rejected(`invalid input: ${result.error.message}`);
  return result.value;
}

/** Returns the value as the JSON that fromJson() restores, or throws Fail. */
function storable(what: string, value: unknown): unknown {
  const withoutUndefined = (item: unknown): unknown => {
    if (Array.isArray(item)) return item.map(withoutUndefined);
    if (!isObject(item) || ![Object.prototype, null].includes(Object.getPrototypeOf(item))) return item;
    return Object.fromEntries(Object.entries(item).flatMap(([k, v]) => (v === undefined ? [] : [[k, withoutUndefined(v)]])));
  };
  try {
    const json = JSON.parse(JSON.stringify(toJson({ value }))).value;
    if (isDeepStrictEqual(fromJson(json), withoutUndefined(value))) return json;
  } catch {
    // a cycle or a bigint
  }
  throw misuse(`${what} cannot be stored for a call in another process`);
}

/** Returns the model's input, unless a hook or a generated default has made the validated one differ. */
async function asSent(tool: AgentTool, text: string | undefined, input: unknown): Promise<unknown> {
  try {
    const sent: unknown = JSON.parse(text ?? "");
    return isDeepStrictEqual(await validated(tool, sent), input) ? sent : undefined;
  } catch {
    return undefined;
  }
}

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
async function outcome(task: AgentTask, handle: PromiseLike<unknown>): Promise<unknown> {
  try {
    return fromJson(await awaitAction(task, handle));
  } catch (error) {
    if (!(error instanceof CallFailed || error instanceof StepFailed)) throw error;
    if (isObject(error.failure) && error.failure.reason === "invalid_use") return abort(task, error);
    throw new Error(refusal(error), { cause: error });
  }
}

function asStep(app: App, name: string, execute: Execute, { timeout }: ToolSettings): Execute {
  return (input, options) => {
    const task = currentTask(app);
    task.inputs.delete(options.toolCallId);
    const attempt = async (signal: AbortSignal) => {
      const abortSignal = options.abortSignal ? AbortSignal.any([signal, options.abortSignal]) : signal;
      try {
        return await finalResult(await execute(input, { ...options, abortSignal }));
      } catch (error) {
        if (error instanceof Fail) throw error;
        throw new Fail(error instanceof Error ? error.message : String(error), { reason: "exception", cause: error });
      }
    };
    return outcome(task, task.ctx.step(name, attempt, { timeout }));
  };
}

interface Declaration {
  app: App;
  agent: string;
  name: string;
  tool: AgentTool;
  settings: ToolSettings;
  converter?: ContextConverter;
}

function declare({ app, agent, name, tool, settings, converter }: Declaration, execute: Execute): string {
  const { rejected, errorsAreRefusals, ...options } = { ...settings, readOnly: undefined, delegates: undefined, messages: undefined };
  const defaults = { maxResponseBytes: 900_000, ...(!("timeoutMs" in options) && { timeout: "1m" }) };
  const run = async (op: Operation, request: ToolRequest) => {
    const stored = fromJson<Stored>(JSON.parse(request.context));
    const input = "input" in stored ? stored.input : await validated(tool, request.arguments);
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
    try {
      const result = await operations.run(op, async () => finalResult(await execute(input, call)));
      // An MCP server also reports an uncaught exception in this way.
      if (tool.metadata?.toolName && isObject(result) && result.isError === true)
        throw new (errorsAreRefusals ? Rejected : Error)(`the tool failed: ${JSON.stringify(result.content)}`);
      return result;
    } catch (error) {
      throw rejected?.(error) ? new Rejected(error instanceof Error ? error.message : String(error)) : error;
    }
  };
  return app.tool<ToolRequest, unknown>(ledgerName(`${agent}-${name}`), { ...defaults, ...options }, run).name;
}

function asCall(declaration: Declaration, execute: Execute, withMessages: boolean): Execute {
  const { app, name, tool, converter } = declaration;
  const ledgerTool = declare(declaration, execute);

  async function request(task: AgentTask, input: unknown, options: CallOptions): Promise<ToolRequest> {
    const { toolCallId, context } = options;
    if (options.experimental_sandbox) throw misuse(`a sandbox cannot be passed to tool ${name} in another process`);
    const sent = await asSent(tool, task.inputs.get(toolCallId), input);
    task.inputs.delete(toolCallId);
    const stored: Stored = {
      toolCallId,
      context: storable(`the context of tool ${name}`, converter ? converter.store(context as never, name) : context),
      messages: withMessages ? toJson(options.messages) : undefined,
      input: sent === undefined ? storable(`the input of tool ${name}`, input) : undefined,
    };
    const text = JSON.stringify(stored);
    if (Buffer.byteLength(text) > MAX_PAYLOAD_BYTES / 2)
      throw misuse(`the context and messages for tool ${name} exceed ${MAX_PAYLOAD_BYTES / 2} bytes`);
    // Recorded, because generated values may differ on replay, and the request must not.
    const first = task.run.start(task.run.create("value", "$agent"), text);
    return { arguments: JSON.parse(first).input ?? sent ?? stored.input, context: first };
  }

  return async (input, options) => {
    const task = currentTask(app);
    const body = await request(task, input, options).catch((error: unknown) => abort(task, error));
    return outcome(task, task.ctx.call(callName(task, options.toolCallId), ledgerTool, body));
  };
}

/** Returns a copy of the tool whose function is durable. Registers a ledger tool if it needs one. */
export function durableTool(declaration: Declaration): AgentTool {
  const { app, agent, name, tool, settings } = declaration;
  const needsLedger = settings.approval === "required" || settings.compensate !== undefined;
  if (![undefined, "none", "required"].includes(settings.approval))
    throw new RangeError(`the approval of tool ${name} of agent ${agent} must be "none" or "required"`);
  if (needsLedger && (settings.readOnly || settings.delegates || isDurable(tool)))
    throw new RangeError(`tool ${name} of agent ${agent} needs approval or compensation, so it must be a ledger call`);
  if (!tool.execute || isDurable(tool)) return tool;
  const own = tool.execute.bind(tool);
  let execute: Execute;
  if (settings.delegates) execute = own;
  else if (settings.readOnly ?? (tool.metadata?.annotations?.readOnlyHint === true && !needsLedger))
    execute = asStep(app, `${agent}:${name}`, own, settings);
  else execute = asCall(declaration, own, settings.messages ?? readsMessages(tool.execute));
  durableFunctions.add(execute);
  return { ...tool, execute };
}
