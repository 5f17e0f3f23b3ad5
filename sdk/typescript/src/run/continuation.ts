// ctx.continueAsNew(): unwinds the task function, and ends the run like a return.
import { Fail } from "../errors.js";
import type { Run } from "./replay.js";
import { plainInput } from "../values/values.js";

/** Thrown by ctx.continueAsNew(). A `catch` block around that call must throw it again. */
export class ContinueAsNew extends Error {
  override readonly name = "ContinueAsNew";

  /** @internal */
  constructor(readonly input: unknown) {
    super("ctx.continueAsNew() ends the task function; throw this again if you catch it");
  }
}

function note(run: Run, thrown: unknown): undefined {
  if (!(thrown instanceof ContinueAsNew)) throw thrown;
  if (run.task?.entity) throw new Fail("an entity cannot continue as new; return the next state", { reason: "invalid_use" });
  try {
    run.nextInput = plainInput(run.task ?? run.context.handler, thrown.input);
  } catch (error) {
    // Another attempt would not change it.
    throw new Fail(`cannot continue as new: ${(error as Error).message}`, { reason: "invalid_result" });
  }
}

/** Returns the function's result. If it continues as new, sets `run.nextInput` and returns undefined. */
export async function continuable(run: Run, task: () => unknown): Promise<unknown> {
  try {
    const output = await task();
    if (!run.continuing) return output;
    throw new Fail("the task returned after continueAsNew(); do not catch ContinueAsNew", { reason: "invalid_use" });
  } catch (thrown) {
    return note(run, thrown);
  }
}
