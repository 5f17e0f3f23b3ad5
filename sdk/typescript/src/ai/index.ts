// Runs agents of the Vercel AI SDK inside tasks. It needs the package "ai"; docs/guides/agents.md is the manual.
import type { App } from "../app.js";
import type { StepOptions } from "../context.js";
import { scope } from "../scope.js";
import { durableModel } from "./model.js";
import { acceptingRecorded, removedTools, withStandIns } from "./removed.js";
import { abort, currentTask, misuse, timeoutMisuse } from "./task.js";
import { type AgentTool, type ContextConverter, durableTool, isDurable, type ToolSettings } from "./tools.js";

export { currentOperation } from "./tools.js";
export type { ContextConverter, ToolRequest, ToolSettings } from "./tools.js";

/** `retry` and `timeout` apply to each model request. */
export interface DurableOptions<ToolName extends PropertyKey = string> extends StepOptions {
  tools?: Partial<Record<ToolName, ToolSettings>>;
  context?: ContextConverter;
}

type Prepare = (options: never) => Settings | undefined | PromiseLike<Settings | undefined>;

interface Settings {
  model?: unknown;
  tools?: Record<string, AgentTool>;
  activeTools?: string[];
  timeout?: unknown;
  abortSignal?: unknown;
  prepareCall?: Prepare;
  prepareStep?: Prepare;
}

type ToolNames<T> = T extends { tools?: infer Tools } ? keyof NonNullable<Tools> : never;

const knownTools = new WeakMap<App, Set<string>>();

/**
 * Returns a durable copy of a ToolLoopAgent, or of settings for generateText() and streamText() with `model` and `tools`.
 *
 * Model requests and read-only tools become steps, and other tools become ledger calls under the name `NAME-TOOL`.
 * Call it before app.serve(), and use the result in a task function. Anywhere else the agent throws Fail.
 */
export function durable<T extends { model: unknown } | { settings: { model: unknown } }>(
  app: App,
  name: string,
  agent: T,
  options: DurableOptions<ToolNames<T>> = {},
): T {
  if (typeof name !== "string" || !name) throw new TypeError('name the agent, as in durable(app, "support", agent)');
  if (scope.getStore()) throw misuse("call durable() when the application is loaded, not in a task");
  if (!("settings" in agent)) return durableSettings(app, name, agent, options) as T;
  // The agent copies its settings now, so only prepareCall can add the stand-ins of a run to activeTools.
  const { prepareCall = (call: Settings) => call } = agent.settings as Settings;
  const settings = durableSettings(app, name, { ...agent.settings, prepareCall: async (call) => (await prepareCall(call)) ?? call }, options);
  return new (agent.constructor as new (settings: Settings) => T)(settings);
}

function durableSettings(app: App, agent: string, original: Settings, options: DurableOptions<never>): Settings {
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
    const copy = durableTool({ app, agent, name, tool, settings: own ?? {}, converter: options.context });
    if (copy !== tool) copy.inputSchema = acceptingRecorded(app, agent, name, tool.inputSchema);
    copies.set(tool, copy);
    known.add(name);
    return [name, copy];
  });
  const { retry, timeout } = options;
  const removed = () => removedTools(agent, given);
  const model = (chosen: unknown) => durableModel(chosen, { app, agent, retry, timeout, removed, knows: (tool) => known.has(tool) });

  /** These hooks may choose another model, or other tools, for one call or step. */
  const guarded = (prepare: Prepare) => async (call: never) => {
    const chosen = { ...(await prepare(call)) };
    if (chosen.model) chosen.model = model(chosen.model);
    if (chosen.prepareStep) chosen.prepareStep = guarded(chosen.prepareStep);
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

  const result = {
    ...original,
    model: model(original.model),
    tools: withStandIns(app, agent, Object.fromEntries(entries), removed),
    ...(original.prepareCall && { prepareCall: guarded(original.prepareCall) }),
    ...(original.prepareStep && { prepareStep: guarded(original.prepareStep) }),
  };
  const { activeTools } = original;
  return activeTools ? Object.defineProperty(result, "activeTools", { get: () => [...activeTools, ...removed()] }) : result;
}
