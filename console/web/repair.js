// The steps and the rollback of a run, and the dialogs that roll it back after a preview.
import { action, checkbox } from "./actions.js";
import { adviceOf, localTimes } from "./advice.js";
import { path, post } from "./api.js";
import { isUndo } from "./calls.js";
import { badge, block, card, errorNotice, here, json, link, notice, operationUrl, small, table, taskUrl, time } from "./components.js";
import { h, patch } from "./dom.js";
import { capitalize, clock, count, duration, plural } from "./format.js";
import { countByStatus, countsLine, troubleFirst } from "./shortened.js";

const VALUE_SHOWN = 70;
export const PREVIEW = { dry_run: true, reason: "Preview" };

/** @type {Record<RollbackCall["state"], [label: string, tone: string]>} */
const STATES = {
  unsettled: ["outcome not known yet", "warn"],
  pending: ["to be undone", "wait"],
  undoing: ["being undone", "info"],
  failed: ["could not be undone", "bad"],
  undone: ["undone", "good"],
  kept: ["kept", "neutral"],
};

/** @param {Step} step */
function stepValue({ status, result, error, raw }) {
  if (raw) return h("details.value", {}, h("summary", {}, "JSON text"), block(raw));
  const failed = status !== "succeeded";
  if (failed && error == null) return null;
  const { traceback, ...failure } = /** @type {Record<string, unknown>} */ (failed ? Object(error) : {});
  const text = typeof failure.detail === "string" ? failure.detail : JSON.stringify((failed ? error : result) ?? null);
  if (!failed && text.length <= VALUE_SHOWN) return h("code", {}, text);
  const summary = h("summary", {}, h("code", {}, text.length > VALUE_SHOWN ? `${text.slice(0, VALUE_SHOWN)}…` : text));
  return h("details.value", {}, summary, json(failed ? failure : result), typeof traceback === "string" && block(traceback));
}

/** @param {Route} route @param {Run} run */
export function stepsCard(route, run) {
  const steps = run.steps ?? [];
  if (!steps.length && !run.steps_error) return null;
  const statusOf = (/** @type {Step} */ { status }) => (status === "succeeded" ? status : "failed");
  const rest = ["Only the latest are counted and shown, failed ones first. ", !route.query.has("all") && link(here(route, { all: 1 }), "Show all")];
  const counts = run.steps_truncated && countsLine(countByStatus(steps, statusOf), rest);
  const rows = table(run.steps_truncated ? troubleFirst(steps, statusOf) : steps, {
    Step: ({ name }) => name,
    Status: (step) => badge(statusOf(step)),
    Attempt: ({ attempt }) => attempt,
    Duration: ({ duration_ms }) => duration_ms != null && duration(duration_ms),
    Ended: ({ at }) => time(at, clock),
    "Result or error": stepValue,
  });
  return card("Steps", [run.steps_error && h("p.note", {}, `Some steps cannot be read: ${run.steps_error}.`), counts, rows]);
}

/** @param {RollbackCall} call */
export function keptBecause({ state, tool_name, compensate_tool, entity }) {
  if (state !== "kept") return null;
  if (entity) return "the event has no undo";
  if (tool_name === "holdfast.task") return "a detached child";
  return compensate_tool ? "recorded as standing" : "its tool has no compensation";
}

/** @param {RollbackSummary} rollback */
const olderCalls = ({ total, calls }) => total > calls.length && h("p.note", {}, `And ${count(total - calls.length)} older calls.`);

/** @param {Task} task @param {Run} run */
export function rollbackCard(task, run) {
  const { rollback } = run;
  if (!rollback) return null;
  const { waiting, ended_at, undone, kept, total, by, reason } = rollback;
  const stuck = waiting && ["unknown_operation", "compensation_failed", "rollback_blocked", "gate"].includes(waiting.reason);
  const rows = table(rollback.calls, {
    Name: (call) => link(operationUrl(call), call.step_id),
    State: (call) => [badge(...STATES[call.state]), " ", small(keptBecause(call) ?? (call.unconfirmed ? "unconfirmed" : null))],
    Tool: (call) => (isUndo(call) ? small("a registered undo") : call.tool_name),
    "Undone by": (call) => call.compensate_tool,
    Task: ({ task_id }) => (task_id === task.task_id ? "this task" : link(taskUrl({ ...task, task_id }), "child")),
  });
  const progress = `${count(undone)} of ${plural(total, "call")} undone`;
  const ending = undone === 0 ? "The rollback undid nothing" : kept > 0 ? "Partly rolled back" : "Rolled back";
  const title = `${ended_at ? ending : stuck ? "The rollback is waiting" : "Rolling back"}: ${progress}.`;
  const own = { resend: () => rollbackAction(task, run), decide_rollback: () => blockedRollbackActions(task, run) };
  const text = waiting ? [localTimes(waiting.message), " ", adviceOf(waiting, own)] : [by && `Requested by ${by}`, reason].filter(Boolean).join(": ");
  return [
    notice(stuck ? "warn" : "info", title, text),
    unconfirmedSteps(rollback),
    earlierLinks(rollback),
    lostCalls(rollback),
    total > 0 && card("Rollback", [rows, olderCalls(rollback)]),
  ];
}

/** @param {Task} task @param {Run} run */
function blockedRollbackActions(task, run) {
  const url = path`/runs/${run.run_id}/rollback`;
  return [
    action("Send the undos", () => ({
      title: `Continue the rollback of ${task.task_id}`,
      text: "This sends the remaining undos. The calls without an undo still stand.",
      confirm: "Send the undos",
      danger: true,
      run: (values) => post(url, values).then(() => "The rollback continues."),
    })),
    action("Keep the effects", () => ({
      title: `Keep the effects of ${task.task_id}`,
      text: "This ends the rollback. The remaining undos are never sent.",
      confirm: "Keep the effects",
      run: (values) => post(url, { ...values, keep: true }).then(() => "The effects are kept."),
    })),
  ];
}

/** @param {RollbackSummary} rollback */
function unconfirmedSteps({ unconfirmed }) {
  const advice = "A request of an interrupted step can take effect after its undo, so check that service.";
  return unconfirmed ? notice("warn", `${plural(unconfirmed, "undo")} unconfirmed.`, advice) : null;
}

/** @param {RollbackSummary} rollback */
function earlierLinks({ earlier_links }) {
  return earlier_links ? small(`Not undone: the calls of ${plural(earlier_links, "run")} that continued as new.`) : null;
}

/** @param {RollbackSummary} rollback */
function lostCalls({ lost_calls }) {
  return lost_calls ? notice("warn", "The database lost these calls with any undos, so check their effects yourself.", lost_calls) : null;
}

/** @param {string} title @param {Child[]} items */
export const previewList = (title, items) =>
  h("section", { "aria-label": title }, h("h3", {}, title), items.length ? h("ul", {}, items.map((item) => h("li", {}, item))) : small("Nothing."));

/** @param {RollbackSummary} rollback */
function rollbackPreview(rollback) {
  const calls = (/** @type {string[]} */ ...states) => rollback.calls.filter(({ state }) => states.includes(state));
  /** @param {RollbackCall} call */
  const undoing = ({ step_id, state, compensate_tool }) => [
    `${step_id} `,
    small(state === "unsettled" ? "waits for its outcome first" : `with ${compensate_tool}`),
  ];
  return [
    previewList("Undoes, in this order", calls("unsettled", "pending", "undoing", "failed").map(undoing)),
    previewList("Cannot undo", calls("kept").map((call) => [`${call.step_id} `, small(keptBecause(call))])),
    olderCalls(rollback),
    earlierLinks(rollback),
    lostCalls(rollback),
  ];
}

/** What the cancellation of a child does to its parent. @param {CancelledParent} parent */
function parentPreview({ task_id, undos }) {
  const title = `Its parent ${task_id} fails, unless its code handles the cancellation.`;
  if (!undos) return notice("warn", title, "That failure may start undos. The parent has too many calls to list them.");
  return [notice("warn", title), undos.length > 0 && undoList("The parent's failure starts these undos", undos)];
}

/** @param {string} title @param {RollbackCall[]} undos */
const undoList = (title, undos) =>
  previewList(title, undos.map((call) => [`${call.step_id} `, small(call.compensate_tool ?? "if the call succeeds and has one")]));

export const noUndoChoice = () => checkbox("Start no undo", "no_undo", "The effects remain, including those of children.");

/** The choices of the cancel dialog, with a preview of what each undoes. @param {Run} run */
export function rollbackChoice(run) {
  const preview = h("div.preview", { role: "status" });
  const boxes = [checkbox("Roll back", "rollback", "Compensate the calls that succeeded, newest first, including those of children."), noUndoChoice()];
  const inputs = boxes.map((box) => /** @type {HTMLInputElement} */ (box.querySelector("input")));
  let latest = 0;
  async function refresh() {
    const turn = ++latest;
    /** @type {Promise<{rollback?: RollbackSummary, undos: RollbackCall[], parent?: CancelledParent, warning?: string}>} */
    const request = post(path`/runs/${run.run_id}/cancel`, { ...PREVIEW, ...Object.fromEntries(inputs.map(({ name, checked }) => [name, checked])) });
    const content = await request.then(
      ({ rollback, undos, parent, warning }) => [
        rollback ? rollbackPreview(rollback) : undoList("Starts these undos", undos),
        warning && notice("warn", `${capitalize(warning)}.`),
        parent && parentPreview(parent),
      ],
      errorNotice,
    );
    if (turn === latest) patch(preview, content);
  }
  for (const input of inputs)
    input.onchange = () => {
      for (const other of inputs) other.checked &&= other === input;
      return refresh();
    };
  void refresh();
  return [boxes, preview];
}

/** @param {Task} task @param {Run} run */
export function rollbackAction(task, run) {
  const url = path`/runs/${run.run_id}/rollback`;
  if (run.rollback && !run.rollback.ended_at && run.rollback.calls.some(({ state }) => state === "failed"))
    return action("Resend", () => ({
      title: `Resend the failed compensation of ${task.task_id}`,
      text: "This sends the same request under a new key, and continues the rollback.",
      confirm: "Resend",
      danger: true,
      run: (values) => post(url, { ...values, resend: true }).then(() => "The rollback continues."),
    }));
  const done = run.rollback && !run.standing && !(run.rollback.ended_at && run.rollback.undone + run.rollback.kept < run.rollback.total);
  if (done || !task.runs.some(({ operations }) => operations.length > 0)) return null;
  return action("Roll back", () => {
    const preview = h("div.preview", { role: "status" }, "Loading the preview…");
    return {
      title: `Roll back ${task.task_id}`,
      text: "This compensates the calls that succeeded, newest first, including those of children.",
      confirm: "Roll back",
      danger: true,
      fields: preview,
      async prepare() {
        /** @type {Promise<{rollback: RollbackSummary}>} */
        const request = post(url, PREVIEW);
        const { rollback } = await request.finally(() => patch(preview, null));
        patch(preview, rollbackPreview(rollback));
        return true;
      },
      run: (values) => post(url, values).then(() => "Started the rollback."),
    };
  });
}
