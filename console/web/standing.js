// The effects that a failed or cancelled run has left in place.
import { badge, card, link, notice, operationUrl, small, table, taskUrl } from "./components.js";
import { isUndo } from "./calls.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { keptBecause, rollbackAction } from "./repair.js";

/** @param {RollbackCall} call */
function remedy(call) {
  if (call.state === "pending") return `A rollback sends ${call.compensate_tool}.`;
  if (call.state === "failed") return badge("could not be undone", "bad");
  return ["None: ", keptBecause(call), "."];
}

/** @param {Task} task @param {Run} run */
export function standingCard(task, run) {
  const { standing } = run;
  if (!standing) return null;
  const offer = h("span.buttons.advised", {}, rollbackAction(task, run));
  if (standing.uncounted)
    return notice("info", "This run was not rolled back.", ["Its calls are too many to list here. The rollback's preview has them.", offer]);
  const { calls, can_roll_back } = standing;
  const rows = table(calls, {
    Name: (call) => link(operationUrl(call), call.step_id),
    Tool: (call) => (isUndo(call) ? small("a step") : call.tool_name),
    Task: ({ task_id }) => (task_id === task.task_id ? "this task" : link(taskUrl({ tenant_id: task.tenant_id, task_id }), "child")),
    Undo: remedy,
  });
  const title = `${plural(calls.length, "effect")} ${calls.length === 1 ? "stands" : "stand"}.`;
  const advice = can_roll_back && ["This run was not rolled back. Roll it back to send the undos, or retry it to build on the effects.", offer];
  return [notice(can_roll_back ? "warn" : "info", title, advice), card("Effects that stand", rows)];
}
