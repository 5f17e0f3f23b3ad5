// Runs agents of the Vercel AI SDK inside tasks. It needs the package "ai"; docs/guides/agents.md is the manual.
import * as ai from "ai";
import type { App } from "../app.js";
import type { StepOptions } from "../context.js";
import { scope } from "../run/scope.js";
import { checkPure, refuse, telemetry, unrecorded, withRecorded } from "./functions.js";
import { durableModel, isDurableModel } from "./model.js";
import { acceptingRecorded, removedTools, withStandIns } from "./removed.js";
import { type Output, recordedOutput } from "./schemas.js";
import { abort, currentTask, misuse, stableId, timeoutMisuse } from "./task.js";
import { type AgentTool, type ContextConverter, durableTool, isDurable, type ToolSettings } from "./tools.js";

export { recorded } from "./functions.js";
export { respond } from "./respond.js";
export { currentOperation } from "./tools.js";
export type { ContextConverter, ToolRequest, ToolSettings } from "./tools.js";

/** `retry` and `timeout` apply to each model request. */
export interface DurableOptions<ToolName extends PropertyKey = string> extends StepOptions {
  tools?: Partial<Record<ToolName, ToolSettings>>;
  context?: ContextConverter;
  /** Names the functions that cannot be recorded and may be called again on replay, such as "prepareStep". */
  pure?: string[];
  /** Whether a stream without one is requested again. The default is true. */
  requireFinishReason?: boolean;
}

type Prepare = (options: never) => Settings | undefined | PromiseLike<Settings | undefined>;

/** Makes the options of one call durable. A symbol survives `{ ...settings }`, and the AI SDK ignores it. */
const COMPLETE = Symbol("holdfast");

interface Settings {
  model?: unknown;
  tools?: Record<string, AgentTool>;
  activeTools?: string[];
  timeout?: unknown;
  abortSignal?: unknown;
  prepareCall?: Prepare;
  prepareStep?: Prepare;
  experimental_download?: (requests: unknown[]) => PromiseLike<unknown[]>;
  _internal?: object;
  output?: Output;
  [COMPLETE]?: (call: Settings) => Settings;
}

type Agent = Record<"generate" | "stream", (call: object) => Promise<unknown>>;

type ToolNames<T> = T extends { tools?: infer Tools } ? keyof NonNullable<Tools> : never;

const knownTools = new WeakMap<App<boolean>, Set<string>>();

/**
 * Returns a durable copy of a ToolLoopAgent, or of settings for generateText() and streamText() with `model` and `tools`.
 *
 * Model requests and read-only tools become steps, and other tools become ledger calls under the name `NAME-TOOL`.
 * Call it before app.serve(), and use the result in a task function. Anywhere else the agent throws Fail.
 */
export function durable<T extends { model: unknown } | { settings: { model: unknown } }>(
  app: App<boolean>,
  name: string,
  agent: T,
  options: DurableOptions<ToolNames<T>> = {},
): T {
  if (typeof name !== "string" || !name) throw new TypeError('name the agent, as in durable(app, "support", agent)');
  if (scope.getStore()) throw misuse("call durable() when the application is loaded, not in a task");
  if (!("settings" in agent)) return durableSettings(app, name, agent, options, false) as T;
  const copy = new (agent.constructor as new (settings: Settings) => Agent)(durableSettings(app, name, agent.settings, options, true));
  for (const method of ["generate", "stream"] as const) {
    const own = copy[method].bind(copy);
    copy[method] = async (call) => {
      // A callback for one call may set a variable of the task function, so it cannot simply be skipped on replay.
      checkPure(name, unrecorded(call), options.pure);
      return await own(call);
    };
  }
  return copy as unknown as T;
}

function durableCall(call: Settings): Settings {
  if (!call[COMPLETE]) throw misuse("pass the settings that durable() has returned, as in generateText({ ...settings, prompt })");
  return call[COMPLETE](call);
}

/** The AI SDK's generateText() for durable settings. Unlike that one, it sees the functions that the call adds to them. */
export const generateText: typeof ai.generateText = async (call) => await ai.generateText(durableCall(call));

/** The same for streamText(). */
export const streamText: typeof ai.streamText = (call) => ai.streamText(durableCall(call));

/** The AI SDK downloads the files of a prompt before each request. A recorded request needs none, and links expire. */
function unlessRecorded(agent: string, download: NonNullable<Settings["experimental_download"]>) {
  return async (requests: unknown[]) => {
    const run = scope.getStore()?.run;
    const step = run?.nextName(`${agent}:model`);
    return run?.journal.results.some(({ name }) => name === step) ? requests.map(() => null) : await download(requests);
  };
}

function durableSettings(app: App<boolean>, agent: string, original: Settings, options: DurableOptions<never>, isAgent: boolean): Settings {
  const given = original.tools ?? {};
  const settings: Record<string, ToolSettings | undefined> = options.tools ?? {};
  const misspelled = Object.keys(settings).find((name) => !Object.hasOwn(given, name));
  if (misspelled !== undefined)
    throw new RangeError(`agent ${agent} has no tool "${misspelled}"; it has ${Object.keys(given).join(", ")}`);
  if (!original.model) throw new TypeError(`agent ${agent} has no model`);
  if (original.timeout != null || original.abortSignal) throw new RangeError(`agent ${agent}: ${timeoutMisuse().message}`);

  const known = knownTools.get(app) ?? new Set();
  knownTools.set(app, known);
  const copies = new Map<AgentTool, AgentTool>();
  const entries = Object.entries(given).map(([name, tool]): [string, AgentTool] => {
    const own = Object.hasOwn(settings, name) ? settings[name] : undefined;
    const copy = durableTool({ app, agent, name, tool, settings: own ?? {}, converter: options.context, isPure: options.pure?.includes(name) });
    const isValidated = copy !== tool || (!tool.execute && tool.type !== "provider");
    const schema = isValidated && { inputSchema: acceptingRecorded(app, agent, name, tool.inputSchema) };
    copies.set(tool, withRecorded(`${agent}:${name}`, { ...copy, ...schema }, options.pure));
    known.add(name);
    return [name, copies.get(tool)!];
  });
  const { retry, timeout, requireFinishReason } = options;
  const removed = () => removedTools(agent, given);
  const model = (chosen: unknown) =>
    durableModel(chosen, { app, agent, retry, timeout, requireFinishReason, removed, knows: (tool) => known.has(tool) });

  /** These hooks may choose another model, or other tools, for one call or step. */
  const guarded = (prepare: Prepare) => async (call: never) => {
    const chosen = { ...(await prepare(call)) };
    if (chosen.model) chosen.model = model(chosen.model);
    if (chosen.activeTools) chosen.activeTools = [...chosen.activeTools, ...removed()];
    if (chosen.tools) chosen.tools = { ...chosen.tools };
    for (const [name, tool] of Object.entries(chosen.tools ?? {})) {
      if (!isDurable((chosen.tools![name] = copies.get(tool) ?? tool)))
        return abort(currentTask(app), misuse(`tool ${name} would not be durable; pass it to durable()`));
      known.add(name);
    }
    if (chosen.tools) chosen.tools = withStandIns(app, agent, chosen.tools, removed);
    return Object.keys(chosen).length ? chosen : undefined;
  };

  const ownTools = entries.map(([, tool]) => tool).filter((tool) => !tool.metadata?.toolName && (tool.execute || tool.type !== "provider"));
  const repeated = [withRecorded(agent, original), ...ownTools].flatMap(unrecorded);

  /** Only this hook sees a model that replaces the durable one in `{ ...settings, model }`. */
  const beforeStep = (prepare?: Prepare) =>
    guarded(async (call) => {
      const chosen = await prepare?.(call);
      const used = (call as Settings).model;
      // Release 0.3.0 did not record such a request, so its journals have no step for it.
      const isReplaced = !chosen?.model && !isDurableModel(used) && scope.getStore()?.run?.patched("$agent-model");
      return isReplaced ? { ...chosen, model: used } : chosen;
    });
  const completed = (chosen: Settings): Settings => ({
    ...withRecorded(agent, chosen, options.pure),
    ...(chosen.output && { output: recordedOutput(agent, chosen.output) }),
    prepareStep: beforeStep(chosen.prepareStep),
    experimental_download: unlessRecorded(agent, chosen.experimental_download ?? ai.createDownload()),
    _internal: { generateId: stableId, ...chosen._internal }, // there is no public option for the IDs of approvals
  });
  // An agent copies its settings now, so only prepareCall can add the stand-ins of a run to activeTools.
  const beforeCall = guarded(async (call) => {
    checkPure(agent, repeated, options.pure);
    const chosen = (await original.prepareCall?.(call)) ?? call;
    checkPure(agent, [...unrecorded(withRecorded(agent, { ...chosen, prepareCall: undefined })), ...telemetry(chosen)], options.pure);
    return completed(chosen);
  });

  /** The AI SDK's own generateText() calls these. Both report it, because the call may replace either. */
  const direct = completed(original);
  const reporting = <Argument, Result>(hook: (argument: Argument) => Result) => (argument: Argument) => {
    refuse(
      `agent ${agent} cannot see the functions that a call adds to its settings, such as onFinish, so a replay calls them` +
        ' again; import generateText and streamText from "holdfast-sdk/ai"',
    );
    checkPure(agent, [...repeated, ...telemetry(original)], options.pure);
    return hook(argument);
  };
  const hooks = { prepareStep: reporting(direct.prepareStep!), experimental_download: reporting(direct.experimental_download!) };
  const complete = (call: Settings): Settings => {
    const chosen = { ...call };
    if (call.prepareStep === hooks.prepareStep) chosen.prepareStep = original.prepareStep;
    if (call.experimental_download === hooks.experimental_download) chosen.experimental_download = original.experimental_download;
    const tools = Object.entries(call.tools ?? {}).filter(([, tool]) => ![...copies.values()].includes(tool));
    const [plain] = tools.find(([, tool]) => !isDurable(tool)) ?? [];
    if (plain) throw misuse(`tool ${plain} would not be durable; pass it to durable()`);
    checkPure(agent, [...repeated, ...unrecorded(chosen), ...tools.flatMap(([, tool]) => unrecorded(tool)), ...telemetry(chosen)], options.pure);
    return completed(chosen);
  };

  const result = {
    ...(isAgent ? withRecorded(agent, original, options.pure) : { ...direct, ...hooks, [COMPLETE]: complete }),
    model: model(original.model),
    tools: withStandIns(app, agent, Object.fromEntries(entries), removed),
    ...((isAgent || original.prepareCall) && { prepareCall: beforeCall }),
  };
  const { activeTools } = original;
  return activeTools ? Object.defineProperty(result, "activeTools", { get: () => [...activeTools, ...removed()] }) : result;
}
