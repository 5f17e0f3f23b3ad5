// Replays a recorded run against an application, without executing a step or tool and without writing anything.
import type { Action } from "./action.js";
import type { App } from "../app.js";
import { wholeState } from "./entity.js";
import type { Divergence, StepContext } from "../worker/protocol.js";
import { Run } from "./replay.js";
import { clearTimeout, setTimeout } from "./timers.js";
import { requestOf } from "../tools/tools.js";
import { runTask } from "../worker/worker.js";

const TIMEOUT_MS = 30_000;

/** What a replay needs of a step context. With `masked`, requests are not compared. */
export type History = Pick<StepContext, "tenant_id" | "task_id" | "run_id" | "handler" | "input"> &
  Partial<StepContext> & { state_only?: boolean; undos?: { name: string; tool: string; undo_request: unknown }[] };

/** Stops where a real run would start new work or commit. */
class DryRun extends Run {
  protected override work(): void {
    this.decide({ decision: "continue" });
  }

  protected override end(): void {
    this.work();
  }

  protected override completeOne(): boolean {
    return false;
  }

  protected override adopt({ name }: Action): void {
    const earlier = (this.context.earlier ?? []).flatMap((run) => run.operations ?? []).reverse();
    const operation = earlier.find(({ step_id, status }) => step_id === name && status === "succeeded");
    if (!operation) return this.work();
    this.operations.set(name, operation);
    this.touch();
  }
}

function refusedUndo(app: App<boolean>, { undos = [] }: History): Divergence | undefined {
  for (const { name, tool, undo_request: request } of undos) {
    try {
      if (app.tools.has(tool)) requestOf(app.tools.get(tool)!, { request });
    } catch (error) {
      const detail = `its tool no longer accepts the stored undo "${name}": ${(error as Error).message}`;
      return { reason: "replay_diverged", step: name, detail };
    }
  }
  return undefined;
}

/** Resolves to undefined if the app can replay the run, otherwise to the `replay_diverged` failure. */
export async function check(app: App<boolean>, history: History): Promise<Divergence | undefined> {
  const failure = (detail: string): Divergence => ({ reason: "replay_diverged", step: null, detail });
  const task = app.tasks.get(history.handler);
  if (!task) return failure(`the application has no task "${history.handler}"`);
  try {
    if (history.state_only) wholeState(task, history.entity?.state);
  } catch (error) {
    return { ...failure((error as Error).message), step: "$state" };
  }
  // Nothing can diverge, and a task that never uses ctx must not execute.
  if (!history.journal?.some((row) => row.entries.length)) return undefined;
  const defaults = { epoch: 0, revision: 0, failures: 0, now: new Date(0).toISOString(), operations: [], signals: [] };
  const context = { ...defaults, ...history, since_epoch: undefined };
  const run = new DryRun(context, (started) => runTask(task, started));
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    return await new Promise((resolve) => {
      timer = setTimeout(() => resolve(failure(`the replay did not finish within ${TIMEOUT_MS / 1000} s`)), TIMEOUT_MS);
      run.resume(context, () => resolve(run.divergence ?? refusedUndo(app, history)));
    });
  } finally {
    clearTimeout(timer);
    run.close();
  }
}
