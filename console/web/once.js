// Requests that must take effect once, even if their response is lost and the operator confirms again.
import { Problem, post, randomId } from "./api.js";
import { words } from "./format.js";

/** The request repeated one that had arrived. */
export class AlreadyArrived extends Problem {
  /** @param {Result} result */
  constructor({ outcome, first_outcome, task_id }) {
    const first = first_outcome ? `Its outcome: ${words(first_outcome)}${task_id ? `, task ${task_id}` : ""}. ` : "";
    const changes = outcome === "request_conflict" ? "Your changes since then were not applied." : "";
    super(409, "The first request had arrived, so this one did nothing.", first + changes);
  }
}

const storageKey = (/** @type {string} */ subject) => `holdfast.unanswered ${subject}`;

/** The ID of an unanswered request about the subject, or else a new one. @param {string} subject */
export const requestIdFor = (subject) => sessionStorage.getItem(storageKey(subject)) ?? `console-${randomId()}`;

/**
 * Calls `send`, and keeps its ID for requestIdFor() until the server has decided the request. It outlasts the dialog and a reload.
 * @template T @param {string} subject @param {string} id @param {() => Promise<T>} send
 */
export async function keepingId(subject, id, send) {
  const key = storageKey(subject);
  const wasUnanswered = key in sessionStorage;
  sessionStorage.setItem(key, id);
  try {
    const result = await send();
    sessionStorage.removeItem(key);
    return result;
  } catch (error) {
    const status = error instanceof Problem ? error.status : 0;
    // Other refusals come before the ID is looked up, so they say nothing about an earlier request.
    if (status === 409 || (status >= 400 && status < 500 && !wasUnanswered)) sessionStorage.removeItem(key);
    throw error;
  }
}

/**
 * Posts with an idempotency key. Throws AlreadyArrived if the server knows the key.
 * @param {string} url @param {Record<string, unknown>} body @param {string} [field] the name of the key
 */
export async function postOnce(url, body, field = "request_id") {
  const id = requestIdFor(url);
  /** @type {Result} */
  let result;
  try {
    result = await keepingId(url, id, () => post(url, { ...body, [field]: id }));
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    if (error.result?.outcome === "request_conflict") throw new AlreadyArrived(error.result);
    if (error.status === 0) error.advice = "The request may have arrived. Confirming again is safe: it takes effect only once.";
    throw error;
  }
  if (result.outcome === "duplicate") throw new AlreadyArrived(result);
  return result;
}
