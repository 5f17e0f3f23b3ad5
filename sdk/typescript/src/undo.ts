// Undos of steps and calls, and the rollback that a task function requests.
import type { Action } from "./action.js";
import type { Tool } from "./app.js";
import { StepFailed } from "./errors.js";
import { withIntegers } from "./json.js";
import type { Run } from "./replay.js";
import { operationName, Request } from "./requests.js";
import { receiverOf } from "./type-changes.js";
import { plain } from "./values.js";

const ROLLBACK_TOOL = "holdfast.rollback";

/** A tool call that undoes a step or call in a rollback. Make it with undo(). */
export interface Undo {
  readonly tool: string;
  readonly request: unknown;
}

/**
 * Returns the option `undo` of a step or call; the arguments are as in ctx.call(). It is registered before the work
 * starts. The undo of a step must tolerate that the step had no effect.
 */
export function undo<In>(tool: Tool<In, unknown>, request: NoInfer<In>): Undo;
export function undo(tool: Tool<void, unknown> | string, request?: unknown): Undo;
export function undo(tool: { name: string } | string, request: unknown = {}): Undo {
  if (typeof tool === "function")
    throw new TypeError("an undo needs the result of app.tool(), or the name of a configured tool");
  const copy = plain("the request of an undo", request, false, receiverOf("request", tool));
  return typeof tool === "string" ? { tool, request: withIntegers(copy) } : { tool: tool.name, request: copy };
}

export function checkUndo(given: Undo | undefined): void {
  if (given !== undefined && typeof given.tool !== "string")
    throw new TypeError("the option undo takes the result of undo(tool, request), not a function or tool");
}

export function registerUndo(run: Run, step: Action, { tool, request }: Undo): void {
  const id = operationName("the name of a step with an undo", `${step.name}.undo`);
  run.start(run.create("undo", id), step.name, { undos: [{ id, tool, request }] });
  run.undoable.push(step);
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
