// Retry, skip, cancel and signal, for one run.
import { action, field, jsonField, radios } from "./actions.js";
import { path, post } from "./api.js";
import { postOnce } from "./once.js";
import { rollbackAction, rollbackChoice } from "./repair.js";
import { retryAction } from "./retry.js";

/** @param {boolean} failing the runs are open, and wait after an error */
export const retryModes = (failing) =>
  radios(
    "mode",
    {
      restart: failing ? ["Try now", "The runs continue without waiting."] : ["Start again", "Tool calls that succeeded are reused, not repeated."],
      from: ["From a step", "That step and later ones are executed again. Unchanged calls are reused."],
      ...(failing ? { split: ["Split batches", "Each input gets a batch of its own."] } : { resume: ["Resume", "Continue from the last checkpoint."] }),
      fresh: ["Repeat everything", "Every tool call is made again, including those that succeeded."],
    },
    "restart",
  );

/** @param {Task} task @param {Run} run */
const skipAction = (task, run) =>
  (run.stop === "stopped" || Boolean(run.failing)) &&
  action("Skip", () => ({
    title: `Skip ${task.task_id}`,
    text: `The run ${run.failing ? "ends as" : "stays"} failed, and its key goes on without it. The effects that it has had remain.`,
    confirm: "Skip",
    danger: true,
    run: (values) => post(path`/runs/${run.run_id}/skip`, values).then(() => "Skipped the run."),
  }));

/** @param {Task} task @param {Run} run */
const retryNowAction = (task, run) =>
  action("Retry now", () => ({
    title: `Retry ${task.task_id} now`,
    text: "The run continues without waiting for its backoff or a new build.",
    confirm: "Retry now",
    run: (values) => postOnce(path`/runs/${run.run_id}/retry`, values, { kind: "now" }).then(() => "Resumed the run."),
  }));

/** @param {Task} task @param {Run} run */
const splitAction = (task, run) =>
  action("Split", () => ({
    title: `Split ${task.task_id}`,
    text: "The batch ends, and each input that was not cancelled gets a batch of its own. Its steps are executed again.",
    confirm: "Split",
    run: (values) => post(path`/runs/${run.run_id}/retry`, { ...values, split: true }).then(() => "Split the batch."),
  }));

/** @param {Task} task @param {Run} run */
function signalAction(task, run) {
  const awaited = run.waits_for?.signal?.split(" ") ?? [];
  return action("Send signal", () => ({
    title: `Signal ${task.task_id}`,
    text: awaited.length ? `The run is waiting for ${awaited.join(" or ")}.` : "The run is not waiting for a signal now.",
    confirm: "Send",
    fields: [
      field("Name", "name", { required: true, maxlength: 64, value: awaited.length === 1 && awaited[0] }),
      jsonField("Payload", "payload", "Optional."),
    ],
    run: (values) => postOnce(path`/runs/${run.run_id}/signal`, values, { field: "signal_id", kind: String(values.name) }).then(() => "Sent the signal."),
  }));
}

/** The buttons for the actions that the server can advise for a run. @param {Task} task @param {Run} run @returns {import("./advice.js").Buttons} */
export const advisedRunActions = (task, run) => ({
  signal: () => signalAction(task, run),
  retry_now: () => retryNowAction(task, run),
  retry_from: () => retryAction(task, run),
  split: () => splitAction(task, run),
  skip: () => skipAction(task, run),
});

/** @param {Task} task @param {Run} run */
export function runActions(task, run) {
  const url = path`/runs/${run.run_id}`;
  if (run.run_id !== task.active_run_id) return skipAction(task, run);
  if (run.condition === "ended") return [rollbackAction(task, run), skipAction(task, run), retryAction(task, run)];
  return [
    (Boolean(run.last_failure) || run.waiting?.reason === "diverged") && retryNowAction(task, run),
    run.failing && retryAction(task, run),
    run.failing && task.task_id.startsWith("batch:") && splitAction(task, run),
    skipAction(task, run),
    signalAction(task, run),
    action("Cancel run", () => ({
      title: `Cancel ${task.task_id}`,
      text: "The run stops, and its unsent tool calls are never sent. Calls in progress may still take effect.",
      confirm: "Cancel run",
      danger: true,
      fields: rollbackChoice(run),
      focusReason: true,
      run: (values) => postOnce(`${url}/cancel`, values).then(() => "Cancelled the run."),
    })),
  ];
}
