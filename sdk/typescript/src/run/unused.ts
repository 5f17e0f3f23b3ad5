// Finds work that the task function never used, and that failed or did not finish. Such a run must not succeed.
import { describe } from "../errors.js";
import type { Action } from "./action.js";
import { isLost } from "./branches.js";
import type { Run } from "./replay.js";
import type { Strand } from "./strands.js";

/** The `code` of the run's failure. */
export const UNUSED_WORK = "unused_work";

export interface Problem {
  step: string;
  detail: string;
}

const clipped = (text: string) => [...text].slice(0, 500).join("");

function isOptional(run: Run, action: Action): boolean {
  return action.detached || action.notice || run.operations.get(action.name)?.notice === true;
}

function isWithin(strand: Strand | undefined, outer: Strand): boolean {
  while (strand && strand !== outer) strand = strand.owner;
  return strand !== undefined;
}

function failedHandle(run: Run, action: Action): Problem | undefined {
  if (action.used || action.cancelled || action.givenUp || isOptional(run, action)) return undefined;
  const failure = run.failureOf(action);
  if (!failure || isLost(action.owner)) return undefined;
  const detail =
    `${action.kind} "${action.name}" failed, and the task never used its handle; add \`await\`, or \`detach\` the handle ` +
    `to ignore its outcome. The failure: ${clipped(failure)}`;
  return { step: action.name, detail };
}

function lostHelper(run: Run, helper: Strand): Problem | undefined {
  if (helper.used || isLost(helper)) return undefined;
  const step = helper.functionName || "an async function";
  const what = helper.functionName ? `the async function ${step}()` : step;
  if (helper.promise) {
    const awaited = [...run.awaited].filter(({ waiters }) => [...waiters].some(({ strand }) => isWithin(strand, helper)));
    if (awaited.length && awaited.every((action) => isOptional(run, action))) return undefined;
    return { step, detail: `${what} had not finished when the task returned; add \`await\`, or \`detach\` the handle that it waits for` };
  }
  const cause = run.causeOf(helper.rejection?.error);
  if (!helper.rejection || (cause && isOptional(run, cause))) return undefined;
  const detail =
    `${what} failed, and nothing used its promise; add \`await\`, or \`detach\` the handle that failed. ` +
    `The failure: ${clipped(String(describe(helper.rejection.error).detail))}`;
  return { step, detail };
}

/** Call it once the calls and steps that the function left behind have finished. */
export function firstProblem(run: Run): Problem | undefined {
  const ofHandles = run.actions.values().map((action) => failedHandle(run, action));
  const ofHelpers = run.strands.helpers.values().map((helper) => lostHelper(run, helper));
  return ofHandles.find(Boolean) ?? ofHelpers.find(Boolean);
}
