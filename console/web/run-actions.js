// Retry, cancel and signal, for one run.
import { action, checkbox, field, jsonField, radios } from "./actions.js";
import { path, post } from "./api.js";
import { taskUrl } from "./components.js";

export const retryModes = () =>
  radios(
    "mode",
    {
      restart: ["Start again", "Tool calls that succeeded are reused, not repeated."],
      resume: ["Resume", "Continue from the last checkpoint."],
      fresh: ["Repeat everything", "Every tool call is made again, including those that succeeded."],
    },
    "restart",
  );

/** @param {Record<string, unknown>} values */
export const withMode = ({ mode, ...values }) => (mode === "resume" || mode === "fresh" ? { ...values, [mode]: true } : values);

/** @param {Task} task @param {Run} run */
export function runActions(task, run) {
  const url = path`/runs/${run.run_id}`;
  const unsettled = run.operations.some(({ status }) => status === "unknown" || status === "dispatching");
  if (run.run_id !== task.active_run_id) return null;
  if (run.condition === "ended") {
    return action("Retry", () => ({
      title: `Retry ${task.task_id}`,
      text: "This creates a new run with the same input.",
      confirm: "Retry",
      fields: [
        retryModes(),
        unsettled && checkbox("Retry despite unsettled operations", "allow_unsettled", "Their effects may happen twice."),
      ],
      async run(values, { requestId }) {
        const { run_id, warning } = await post(`${url}/retry`, { ...withMode(values), request_id: requestId });
        location.hash = taskUrl({ ...task, run_id });
        return warning ? `Created a new run, but ${warning}.` : "Created a new run.";
      },
    }));
  }
  const awaited = run.waits_for?.signal?.split(" ") ?? [];
  return [
    action("Send signal", () => ({
      title: `Signal ${task.task_id}`,
      text: awaited.length ? `The run is waiting for ${awaited.join(" or ")}.` : "The run is not waiting for a signal now.",
      confirm: "Send",
      fields: [
        field("Name", "name", { required: true, maxlength: 64, value: awaited.length === 1 && awaited[0] }),
        jsonField("Payload", "payload", "Optional."),
      ],
      run: (values, { requestId }) => post(`${url}/signal`, { ...values, signal_id: requestId }).then(() => "Sent the signal."),
    })),
    action("Cancel run", () => ({
      title: `Cancel ${task.task_id}`,
      text: "The run stops, and its unsent tool calls are never sent. Calls in progress may still take effect.",
      confirm: "Cancel run",
      danger: true,
      run: (values, { requestId }) =>
        post(`${url}/cancel`, { ...values, request_id: requestId }).then(() => "Cancelled the run."),
    })),
  ];
}
