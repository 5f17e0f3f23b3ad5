// Requests that must take effect once, even if their response is lost and the operator confirms again.
import { Problem, Unanswered, post, randomId } from "./api.js";
import { words } from "./format.js";

/** The request repeated one that had arrived. */
export class AlreadyArrived extends Problem {
  /** @param {string} advice */
  constructor(advice) {
    super(409, "The first request had arrived, so this one did nothing.", advice);
  }
}

export const CHANGES_IGNORED = "Your changes since then were not applied.";

const storageKey = (/** @type {string} */ subject) => `holdfast.unanswered ${subject}`;

/** The ID of a request about the subject that the server has not answered. @param {string} subject */
export const unansweredId = (subject) => sessionStorage.getItem(storageKey(subject));

/** The ID of an unanswered request about the subject, or else a new one. @param {string} subject */
export const requestIdFor = (subject) => unansweredId(subject) ?? `console-${randomId()}`;

/** Makes the next request about the subject a new one. @param {string} subject */
export const forgetId = (subject) => sessionStorage.removeItem(storageKey(subject));

/**
 * Calls `send`, and keeps its ID for requestIdFor() until the server has decided the request. It outlasts the dialog and a reload.
 * @template T @param {string} subject @param {string} id @param {() => Promise<T>} send
 * @param {string} [advice] shown if the response is lost
 */
export async function keepingId(subject, id, send, advice = "Confirming again is safe: it takes effect only once.") {
  const wasUnanswered = unansweredId(subject) === id;
  sessionStorage.setItem(storageKey(subject), id);
  try {
    const result = await send();
    forgetId(subject);
    return result;
  } catch (error) {
    if (error instanceof Unanswered) throw new Problem(0, error.message, `The request may have arrived. ${advice}`);
    const status = error instanceof Problem ? error.status : 0;
    // Other refusals come before the ID is looked up, so they say nothing about an earlier request.
    if (status === 409 || (status >= 400 && status < 500 && !wasUnanswered)) forgetId(subject);
    throw error;
  }
}

/** @param {Result} result */
function alreadyArrived({ outcome, first_outcome, task_id }) {
  const first = first_outcome ? `Its outcome: ${words(first_outcome)}${task_id ? `, task ${task_id}` : ""}. ` : "";
  const changes = outcome === "request_conflict" ? `${CHANGES_IGNORED} ` : "";
  return new AlreadyArrived(`${first}${changes}To make a second request, open the dialog again.`);
}

/**
 * Posts with an idempotency key. Throws AlreadyArrived if the server knows the key.
 * @param {string} url @param {Record<string, unknown>} body
 * @param {{field?: string, kind?: string}} [options] `field` names the key. Requests of different kinds never repeat each other.
 */
export async function postOnce(url, body, { field = "request_id", kind = "" } = {}) {
  const subject = `${url} ${kind}`;
  const id = requestIdFor(subject);
  /** @type {Result} */
  let result;
  try {
    result = await keepingId(subject, id, () => post(url, { ...body, [field]: id }));
  } catch (error) {
    throw error instanceof Problem && error.result?.outcome === "request_conflict" ? alreadyArrived(error.result) : error;
  }
  if (result.outcome === "duplicate") throw alreadyArrived(result);
  return result;
}
