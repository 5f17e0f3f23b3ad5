// Reconstructs the epochs and events of a run from its stored history. Times are Unix milliseconds.
import { verdictText } from "./calls.js";
import { capitalize, words } from "./format.js";

/**
 * One lease of a run, and the wait before it.
 * @typedef {object} Epoch
 * @property {number} epoch
 * @property {string} owner
 * @property {string | null} cause why the run was acquired
 * @property {number} idleSince when the previous epoch ended
 * @property {number} readyAt when the run began to wait for a slot
 * @property {number} start
 * @property {number} end equal to `start` if it was not recorded
 * @property {string} ending running, committed, lease_lost, attempt_failed, not_recorded, or the run's final status
 */

/** @type {Record<string, string>} */
const CAUSES = {
  started: "Started",
  taken_over: "Taken over",
  retry: "Retried after a failed attempt",
  operations: "Resumed with results",
  signal: "Resumed by a signal",
  timeout: "Resumed by a timer",
};

/** @type {Record<string, string>} */
const EVIDENCE = {
  claimed: "Call started",
  response: "Response received",
  unknown: "Outcome unknown",
  expired: "No response before the claim expired",
  run_cancelled: "The run was cancelled, so the call was not sent again",
  abandoned: "The tool function did not return, and is no longer waited for",
  late: "Response arrived late",
  query: "Status queried",
  converged: "Outcome confirmed",
  absent: "No attempt was executed",
  manual: "Operator decision",
  approval_requested: "Approval requested",
  held: "Held, because it may repeat an earlier effect",
  hold_ended: "No longer held",
  adopted: "Adopted an earlier effect",
  renamed: "Adopted under another name",
  left_over: "Accepted as left over",
  approval_expired: "Approval timed out",
  undone_by: "Compensation registered",
  step_interrupted: "An attempt of the step stopped without a result",
  step_forgotten: "A retry does not build on the step",
  step_ended: "The step ended",
  rollback: "Chosen by a rollback",
  lost_history: "May have been sent before a failover",
  recovered: "Recovered from Kafka after a failover",
};

/** @param {Epoch} epoch */
export const describeCause = (epoch) => CAUSES[epoch.cause ?? ""] ?? "Resumed";

/** @param {Evidence} evidence */
export const describeEvidence = ({ kind, detail }) =>
  detail?.verb === "correct"
    ? "Operator correction"
    : kind === "unknown" && detail?.evidence?.reading === "in_progress"
      ? "In progress at the service"
      : (EVIDENCE[kind] ?? capitalize(words(kind)));

/** @param {Run["refusals"][number]} refusal */
export const describeRefusal = ({ verb, reason, count }) =>
  `Refused ${words(verb)}: ${words(reason)}${count > 1 ? `, ${count} times` : ""}`;

/** A chat publishes its events through such steps. @param {string} step */
export const isBookkeeping = (step) => step.startsWith("$chat:");

/** An agent's calls have IDs that the model made up, so they go by their tool. @param {Run} run @returns {(call: Operation) => string} */
export function callNames(run) {
  const prefixes = [...new Set(run.steps.flatMap(({ name }) => /^(.+):model(#\d+)?$/.exec(name)?.[1].concat("-") ?? []))];
  return ({ step_id, tool_name }) => (prefixes.some((prefix) => tool_name.startsWith(prefix)) ? tool_name : step_id);
}

/** @param {Run} run */
export const finalEntry = (run) => run.history.findLast(({ kind }) => kind === run.status);

/** @param {Run} run @returns {Epoch[]} */
function acquisitions(run) {
  /** @type {Map<number, Omit<Epoch, "end" | "ending">>} */
  const found = new Map();
  for (const { kind, epoch, owner, at, detail } of run.history) {
    if (!owner || (kind !== "started" && kind !== "taken_over")) continue;
    const start = Date.parse(at);
    const idleSince = kind === "started" ? Date.parse(run.created_at) : start - (detail?.after_ms ?? 0);
    found.set(epoch, { epoch, owner, cause: kind, start, idleSince, readyAt: idleSince });
  }
  for (const { epoch, owner, cause, at, previous_ended_at, ready_at } of run.epochs) {
    const idleSince = Date.parse(previous_ended_at);
    found.set(epoch, {
      epoch,
      owner,
      cause,
      start: Date.parse(at),
      idleSince,
      readyAt: Math.max(idleSince, Date.parse(ready_at ?? at)),
    });
  }
  return [...found.values()]
    .sort((a, b) => a.epoch - b.epoch)
    .map((epoch) => ({ ...epoch, end: epoch.start, ending: "not_recorded" }));
}

/** @param {Run} run @param {number} now @returns {Epoch[]} */
export function epochsOf(run, now) {
  const final = finalEntry(run);
  return acquisitions(run).map((epoch, index, all) => {
    const next = all.at(index + 1);
    if (next?.epoch === epoch.epoch + 1) {
      const ending = { taken_over: "lease_lost", retry: "attempt_failed" }[next.cause ?? ""] ?? "committed";
      return { ...epoch, end: next.idleSince, ending };
    }
    if (epoch.epoch !== run.epoch) return epoch;
    if (run.condition === "held") return { ...epoch, end: now, ending: "running" };
    const end = run.lease_ended_at ? Date.parse(run.lease_ended_at) : now;
    if (final && end >= Date.parse(final.at)) return { ...epoch, end: Date.parse(final.at), ending: run.status };
    return { ...epoch, end, ending: run.condition === "lease ran out" ? "lease_lost" : "committed" };
  });
}

/** @param {Task} task @param {Run} run */
export const signalsOf = (task, run) =>
  task.signals.filter((signal) => (signal.consumed_by ?? signal.run_id ?? task.active_run_id) === run.run_id);

/** Oldest first. @param {Task} task @param {Run} run */
export function eventsOf(task, run) {
  /** @type {{at: number, text: string, by?: string | null, tone: string}[]} */
  const events = [];
  /** @param {string | number} at @param {string} text @param {string | null} [by] */
  const add = (at, text, by, tone = "neutral") => events.push({ at: new Date(at).getTime(), text, by, tone });
  for (const { at, verb, outcome, by, run_id } of task.requests) {
    if (run_id === run.run_id && verb !== "signal") add(at, `${capitalize(verb)} request: ${words(outcome)}`, by);
  }
  for (const epoch of epochsOf(run, Date.parse(task.now))) {
    add(epoch.start, `${describeCause(epoch)} in epoch ${epoch.epoch}`, epoch.owner, "info");
    if (epoch.ending === "lease_lost") add(epoch.end, `The lease of epoch ${epoch.epoch} expired`, epoch.owner, "warn");
    if (epoch.ending === "attempt_failed") add(epoch.end, "Attempt failed", epoch.owner, "bad");
  }
  for (const refusal of run.refusals)
    add(refusal.first_at, `${describeRefusal(refusal)} (epoch ${refusal.epoch})`, refusal.owner, "bad");
  for (const signal of signalsOf(task, run)) add(signal.at, `Signal ${signal.name} received`, null, "wait");
  for (const { at, name, status, build } of run.steps)
    add(at, `Step ${words(status)}: ${name}`, build && `build ${build}`, status === "succeeded" ? "good" : "bad");
  const nameOf = callNames(run);
  for (const call of run.operations) {
    for (const item of call.evidence) {
      const decision = item.detail?.who && [verdictText(item), item.detail.why].filter(Boolean).join(". ");
      const text = `${describeEvidence(item)}: ${nameOf(call)}${decision ? ` (${decision})` : ""}`;
      add(item.at, text, item.dispatch_owner ?? item.detail?.who);
    }
  }
  const final = finalEntry(run);
  if (final) {
    const text = [`Run ${final.kind}`, final.kind === "cancelled" ? final.detail?.detail : final.detail?.reason].filter(Boolean).join(": ");
    add(final.at, text, final.detail?.by ?? final.owner, { succeeded: "good", failed: "bad" }[final.kind]);
  }
  return events.sort((a, b) => a.at - b.at);
}
