// Finds the task that an agent runs in. The AI SDK has no argument that could carry the context.
import { createHash, randomUUID } from "node:crypto";
import type { Action } from "../run/action.js";
import { transcripts } from "../chat/transcript.js";
import { Context } from "../context.js";
import { Fail } from "../errors.js";
import { stepMiddleware } from "../hooks.js";
import type { App } from "../app.js";
import type { Run } from "../run/replay.js";
import { scope } from "../run/scope.js";
import type { ModelCall } from "./records.js";

export interface AgentTask {
  app: App<boolean>;
  run: Run;
  ctx: Context;
  /** The tool calls that have yet to be executed, the latest last. */
  pending: ModelCall[];
  /** The model request whose outcome the task received last, and how many IDs have been generated since. */
  last?: { step: Action; ids: number };
}

const tasks = new WeakMap<Run, AgentTask>();

export function misuse(detail: string): Fail {
  return new Fail(detail, { reason: "invalid_use" });
}

export function timeoutMisuse(): Fail {
  return misuse(
    "the AI SDK's timeout, abortSignal and steering would count waits for approval and behave differently on replay;" +
      " use the timeout of durable() for each model request, that of a tool's settings, or ctx.race() for the whole agent",
  );
}

/** Throws Fail anywhere but in a task function. */
export function currentTask(app: App<boolean>): AgentTask {
  const run = scope.getStore()?.run;
  if (!run)
    throw misuse(
      "a durable agent must be used in a task function, not outside a task or in a step or tool;" +
        " for a tool that runs another durable agent, set delegates",
    );
  let task = tasks.get(run);
  if (!task) {
    tasks.set(run, (task = { app, run, ctx: new Context(run), pending: [] }));
    const middleware = app.tasks.get(run.context.handler)?.middleware;
    if (middleware?.length) stepMiddleware.set(task.ctx, middleware);
  }
  return task;
}

export const lastModelStep = (run: Run): Action | undefined => tasks.get(run)?.last?.step;

/** Returns an ID that is the same on replay, such as that of a request for the AI SDK's own approval. */
export function stableId(): string {
  const run = scope.getStore()?.run;
  const last = run && tasks.get(run)?.last;
  if (!last) return randomUUID();
  const seed = [run.context.task_id, last.step.name, last.step.order[0], last.ids++];
  return `id-${createHash("sha256").update(JSON.stringify(seed)).digest("hex").slice(0, 24)}`;
}

export async function awaitAction<T>({ run }: AgentTask, handle: PromiseLike<T>): Promise<T> {
  run.agentWaits++;
  try {
    const result = await handle;
    if (transcripts.get(run)?.interrupted) await new Promise(() => {});
    return result;
  } catch (error) {
    // A run that leaves memory rejects its steps. The agent must not take that for a failure, and continue.
    if (run.closed || transcripts.get(run)?.interrupted) await new Promise(() => {});
    throw error;
  } finally {
    run.agentWaits--;
  }
}

/** Fails the run, or a chat's turn, and never returns. The AI SDK would show a thrown error to the model, or only log it. */
export function abort({ run }: { run: Run }, error: unknown): Promise<never> {
  const transcript = transcripts.get(run);
  if (transcript?.fail) transcript.fail(error);
  else run.abort(error);
  return new Promise(() => {});
}
