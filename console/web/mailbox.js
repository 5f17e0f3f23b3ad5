// The mailbox of a task: what waits, what was set aside, and the actions that move signals.
import { action } from "./actions.js";
import { path, post, withQuery } from "./api.js";
import { notice } from "./components.js";

/** @param {number} n */
const signals = (n) => `${n.toLocaleString("en")} signal${n === 1 ? "" : "s"}`;

/** @param {Task} task @param {string} verb @param {Record<string, unknown>} body @param {string} done */
async function move(task, verb, body, done) {
  /** @type {{moved: number, more: boolean}} */
  const { moved, more } = await post(withQuery(path`/tasks/${task.task_id}/mailbox/${verb}`, { tenant: task.tenant_id }), body);
  return `${done} ${signals(moved)}.${more ? " There are more." : ""}`;
}

/** @param {Task} task */
export function mailboxNotices(task) {
  const { waiting, set_aside, stalled_since } = task.mailbox;
  const replay = (/** @type {string} */ label, /** @type {string} */ text) =>
    action(label, () => ({
      title: `${label}: ${task.task_id}`,
      text,
      confirm: label,
      focusReason: true,
      run: (values) => move(task, "replay", values, "Replayed"),
    }));
  const setAside = () =>
    action("Set aside", () => ({
      title: `Set aside the signals of ${task.task_id}`,
      text: "No run receives them unless they are replayed.",
      confirm: "Set aside",
      danger: true,
      focusReason: true,
      run: (values) => move(task, "set-aside", values, "Set aside"),
    }));
  return [
    stalled_since &&
      notice("warn", `The task has ended with ${signals(waiting)} waiting.`, ["A retry or the next run receives them. ", setAside()]),
    set_aside > 0 &&
      notice("info", `No run consumed ${signals(set_aside)}.`, replay("Replay", "The signals that were set aside wait again.")),
  ];
}

/** @param {Task["signals"][number]} signal */
export const signalState = ({ state, reason }) => (state === "set_aside" ? `set aside (${reason})` : state);
