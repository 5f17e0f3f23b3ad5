// Which failures use an attempt, and how many there are.
import { RetryAfter } from "../errors.js";
import type { Run } from "./replay.js";

/** The max_attempts of a run that has no limit. */
export const NO_LIMIT = 2 ** 31 - 1;
const REPORTED_ATTEMPT = 3;

/** A model's error with a Retry-After header. It uses an attempt, so that a chat's turn still ends. */
export class ModelBusy extends RetryAfter {}

/** The run's limit, which is also that of a step for which the program has chosen none. */
export function maxAttempts(run: Run): number {
  return run.context.max_attempts ?? NO_LIMIT;
}

/** Whether the error asks for a retry that uses no attempt. */
export function isRequested(run: Run, error: unknown, limit: number): boolean {
  if (limit !== NO_LIMIT && !run.shuttingDown) return false;
  return error instanceof RetryAfter && !(error instanceof ModelBusy);
}

/** Whether this failed attempt goes to Sentry: the last one or, without a limit, the third. */
export function isReported(attempt: number, limit: number): boolean {
  return limit === NO_LIMIT ? attempt === REPORTED_ATTEMPT : attempt >= limit;
}

/** After so many failed attempts that got a model's response, a step waits for an operator. */
export const MAX_BILLED = 3;
