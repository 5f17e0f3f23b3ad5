// Lets the AI SDK replay recorded calls of tools that this build no longer has, or whose input it would refuse.
import { isDeepStrictEqual } from "node:util";
import { asSchema, jsonSchema } from "ai";
import type { App } from "../app.js";
import { scope } from "../run/scope.js";
import { parsed } from "./arguments.js";
import { findRecord, toolsInJournal } from "./records.js";
import { validateOnce } from "./schemas.js";
import { currentTask } from "./task.js";
import { type AgentTool, standIn } from "./tools.js";

type Tools = Record<string, AgentTool>;

/** Returns the tools that the current run has called and that are not among the given ones. */
export function removedTools(agent: string, given: object): string[] {
  const run = scope.getStore()?.run;
  return run ? toolsInJournal(run, agent).filter((name) => !Object.hasOwn(given, name)) : [];
}

/** In a run, the result also has a stand-in for each removed tool. The model is never offered one. */
export function withStandIns(app: App<boolean>, agent: string, tools: Tools, removed: () => string[]): Tools {
  const missing = () => removed().filter((name) => !Object.hasOwn(tools, name));
  const find = (key: string | symbol) =>
    typeof key === "string" && missing().includes(key) ? standIn(app, agent, key) : undefined;
  return new Proxy(tools, {
    get: (target, key) => find(key) ?? Reflect.get(target, key),
    has: (target, key) => key in target || find(key) !== undefined,
    ownKeys: (target) => [...Reflect.ownKeys(target), ...missing()],
    getOwnPropertyDescriptor(target, key) {
      const value = find(key);
      return value ? { value, enumerable: true, configurable: true } : Reflect.getOwnPropertyDescriptor(target, key);
    },
  });
}

/** Returns a schema that also accepts the input of a call that an earlier build has accepted. */
export function acceptingRecorded(app: App<boolean>, agent: string, name: string, original: unknown): object {
  const schema = asSchema(original);
  const validate = async (value: unknown) => {
    const result = await validateOnce(`${agent}:${name}:inputSchema`, schema, value);
    if (result.success || !scope.getStore()?.run) return result;
    const task = currentTask(app);
    const sent = (call: { agent: string; tool: string; input: string }) =>
      call.agent === agent && call.tool === name && isDeepStrictEqual(parsed(call.input), value);
    const calls = task.pending.filter(sent);
    for (const call of calls) call.refused = true;
    const entries = calls.map((call) => findRecord(task, call.entry));
    return entries.some((entry) => entry && !entry.repaired) ? { success: true as const, value } : result;
  };
  return jsonSchema(() => schema.jsonSchema, { validate });
}
