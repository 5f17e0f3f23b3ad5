// Undos of steps and calls, and the rollback that a task function requests.
import type { Action } from "../run/action.js";
import type { Task, Tool } from "../app.js";
import { StepFailed } from "../errors.js";
import type { Loaded } from "../run/journal.js";
import { parse, stringify, withIntegers } from "../values/json.js";
import type { StartEntry } from "../worker/protocol.js";
import type { Run } from "../run/replay.js";
import { operationName, Request } from "./requests.js";
import { receiverOf, revive } from "../values/type-changes.js";
import { plain } from "../values/values.js";

export const EVENT_PREFIX = "holdfast.task/";
const ROLLBACK_TOOL = "holdfast.rollback";
/** The object from which each undo's request was made. */
const sources = new WeakMap<Undo, unknown>();

/** A tool call that undoes a step or call in a rollback. Make it with undo(). */
export interface Undo {
  readonly tool: string;
  readonly request: unknown;
}

/**
 * Returns the option `undo` of a step or call; the arguments are as in ctx.call(). It is registered before the work
 * starts. The undo of a step must tolerate that the step had no effect. Throws TypeError if the tool's schema
 * refuses the request. The tool's function finds an undone call's request and result in `op.undone`.
 */
export function undo<In>(tool: Tool<In, unknown>, request: NoInfer<In>): Undo;
/** Returns an undo that sends an event to an entity. */
export function undo<Event>(entity: Task<Event, unknown>, event: NoInfer<Event>): Undo;
export function undo(tool: Tool<void, unknown> | string, request?: unknown): Undo;
export function undo(tool: Pick<Task, "name" | "input" | "entity"> | string, request: unknown = {}): Undo {
  if (typeof tool === "function")
    throw new TypeError("an undo needs the result of app.tool(), or the name of a configured tool");
  const prefix = typeof tool !== "string" && tool.entity ? EVENT_PREFIX : "";
  const copy = plain("the request of an undo", request, false, receiverOf(prefix ? "input" : "request", tool));
  try {
    if (typeof tool !== "string") tool.input?.parse(revive(parse(stringify(copy))));
  } catch (error) {
    throw new TypeError(`the undo ${(tool as Tool).name} has an invalid request: ${error}`, { cause: error });
  }
  const made = typeof tool === "string" ? { tool, request: withIntegers(copy) } : { tool: prefix + tool.name, request: copy };
  sources.set(made, request);
  return made;
}

export function checkUndo(given: Undo | undefined): void {
  if (given !== undefined && typeof given.tool !== "string")
    throw new TypeError("the option undo takes the result of undo(tool, request), not a function or tool");
}

/** Returns the action for the undo of `work`, and its recorded start. */
function begin(run: Run, work: Action): [Action, Loaded<StartEntry> | undefined] {
  const action = run.create("undo", operationName("the name of an undo", `${work.name}.undo`));
  const { starts, inheritedUndos } = run.journal;
  return [action, starts.has(action.name) ? run.recordedStart(action) : inheritedUndos.get(action.name)];
}

export function registerUndo(run: Run, step: Action, given: Undo): void {
  const [action, entry] = begin(run, step);
  const position = { after: run.lastEffect, nth: run.stepsSinceEffect };
  run.stepsSinceEffect = 0;
  run.lastEffect = action.name;
  run.undoable.push(step);
  const body = { tool: given.tool, request: given.request };
  const sent = new Request(body, { request: sources.get(given) });
  const finished = run.journal.results.some(({ name }) => name === step.name);
  if (entry && (finished || !entry.digest || run.context.masked || sent.asRecorded(entry, true))) return;
  // The step would do something that the stored undo does not cover.
  if (entry && !entry.inherited) return run.diverge(entry, sent.difference(entry));
  const undos = [{ id: action.name, ...body, ...(finished && position) }];
  run.addStart(action, { value: step.name, ...sent.record() }, { undos });
}

/** Records that the call has an undo, and returns the one for its intent. `start` is the call's entry. */
export function attachUndo(run: Run, call: Action, sent: Request, start: StartEntry, given: Undo): Undo {
  const [action, entry] = begin(run, call);
  const hasDefaults = sent.hasGeneratedDefaults();
  // The call keeps its recorded defaults, but this undo may have been made from new ones.
  if (hasDefaults && !run.context.masked && !sent.asRecorded(start, true) && sent.asRecorded(start)) {
    if (!entry) run.diverge(start, "has generated defaults that its new undo cannot reproduce");
    else if (entry.defaults) given = parse(entry.defaults) as Undo;
  }
  if (!action.recorded) {
    const isLate = run.operations.has(call.name) && !run.operations.has(`${call.name}.undo`);
    const members = { value: call.name, ...(hasDefaults && { defaults: stringify(given) }) };
    run.addStart(action, members, isLate ? { undos: [{ call: call.name, ...given }] } : {});
  }
  return given;
}

export async function rollBack(run: Run): Promise<void> {
  for (let step; (step = run.undoable.find(({ done }) => !done)); ) {
    try {
      await step;
    } catch (error) {
      if (!(error instanceof StepFailed)) throw error;
    }
  }
  run.undoable.length = 0;
  await run.begin(() => {
    const last = run.rollbacks.at(-1);
    if (last && !last.done) return last;
    const request = new Request({ tool: ROLLBACK_TOOL, request: {} }, {});
    const action = run.addCall("call", `${ROLLBACK_TOOL}:${run.rollbacks.length + 1}`, request);
    run.rollbacks.push(action);
    return action;
  });
}
