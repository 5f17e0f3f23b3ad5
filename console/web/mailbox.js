// The mailbox of a task: what waits, what was set aside, and the actions that move signals.
import { action, checkbox } from "./actions.js";
import { Problem, path, post, withQuery } from "./api.js";
import { notice } from "./components.js";
import { h } from "./dom.js";
import { dateTime } from "./format.js";

/** @param {number} n */
const signals = (n) => `${n.toLocaleString("en")} signal${n === 1 ? "" : "s"}`;

/** @param {Task} task @param {string} verb @param {Record<string, unknown>} body @param {string} done */
async function move(task, verb, body, done) {
  /** @type {{moved: number, more: boolean}} */
  const { moved, more } = await post(withQuery(path`/tasks/${task.task_id}/mailbox/${verb}`, { tenant: task.tenant_id }), body);
  return `${done} ${signals(moved)}.${more ? " There are more." : ""}`;
}

/** An approval of the earlier run's work must not approve the retry's by the way, so each signal is chosen and confirmed. @param {Task} task */
function deliverAgainAction(task) {
  const options = task.signals
    .filter(({ reason }) => reason === "rewound")
    .map(({ signal_id, name, at }) => h("option", { value: signal_id }, `${name}, sent ${dateTime(Date.parse(at))}`));
  // No run would receive it.
  if (!options.length || task.runs.some(({ run_id, status }) => run_id === task.active_run_id && status === "succeeded")) return null;
  return action("Deliver again", () => ({
    title: `Deliver a signal to ${task.task_id} again`,
    text: "An earlier run consumed it, and the retry waits for a new one. If it is an approval, it now approves the work of the retry.",
    confirm: "Deliver again",
    danger: true,
    fields: [
      h("label.field", {}, "Signal", h("select", { name: "signal" }, options.map((option) => option.cloneNode(true)))),
      checkbox("It also holds for the retry", "holds", "The retry's steps and requests may differ from those that its sender saw."),
    ],
    run({ signal, holds, reason }) {
      if (!holds) throw new Problem(400, "Confirm that the signal also holds for the retry.");
      return move(task, "replay", { reason, signal_ids: [signal] }, "Replayed");
    },
  }));
}

/** @param {Task} task */
export function mailboxNotices(task) {
  const { waiting, set_aside, rewound, stalled_since } = task.mailbox;
  const others = set_aside - rewound;
  // An operator can also set aside a signal that a run has consumed.
  const byOperator = task.signals.some(({ reason }) => reason === "operator");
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
    rewound > 0 &&
      notice("info", `Set aside by a retry: ${signals(rewound)}.`, ["The retry went back to before it was consumed. ", deliverAgainAction(task)]),
    others > 0 &&
      notice(
        "info",
        byOperator ? `Set aside: ${signals(others)}.` : `No run consumed ${signals(others)}.`,
        replay("Replay", "The signals that were set aside, except by a retry, wait again."),
      ),
  ];
}

/** @param {Task["signals"][number]} signal */
export const signalState = ({ state, reason }) =>
  state !== "set_aside" ? state : reason === "rewound" ? "set aside by a retry" : `set aside (${reason})`;
