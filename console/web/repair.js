// The steps and the rollback of a run, and the dialogs that retry it or roll it back after a preview.
import { action, checkbox, radios } from "./actions.js";
import { adviceOf, localTimes } from "./advice.js";
import { path, post } from "./api.js";
import { badge, block, card, errorNotice, here, json, link, notice, operationUrl, small, table, taskUrl, time } from "./components.js";
import { h, patch } from "./dom.js";
import { capitalize, clock, count, duration, plural } from "./format.js";
import { countByStatus, countsLine, troubleFirst } from "./shortened.js";

const VALUE_SHOWN = 70;
const REUSED_SHOWN = 5;
const REPEATED_SHOWN = 30;
const PREVIEW = { dry_run: true, reason: "Preview" };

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
function keptBecause({ state, tool_name, compensate_tool, entity }) {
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
  const { waiting, ended_at, undone, total, by, reason } = rollback;
  const stuck = waiting && ["unknown_operation", "compensation_failed", "gate"].includes(waiting.reason);
  const rows = table(rollback.calls, {
    Name: (call) => link(operationUrl(call), call.step_id),
    State: (call) => [badge(...STATES[call.state]), " ", small(keptBecause(call) ?? (call.unconfirmed ? "unconfirmed" : null))],
    Tool: (call) => call.tool_name,
    "Undone by": (call) => call.compensate_tool,
    Task: ({ task_id }) => (task_id === task.task_id ? "this task" : link(taskUrl({ ...task, task_id }), "child")),
  });
  const progress = `${count(undone)} of ${plural(total, "call")} undone`;
  const title = `${ended_at ? "Rolled back" : stuck ? "The rollback is waiting" : "Rolling back"}: ${progress}.`;
  const own = { resend: () => rollbackAction(task, run) };
  const text = waiting ? [localTimes(waiting.message), " ", adviceOf(waiting, own)] : [by && `Requested by ${by}`, reason].filter(Boolean).join(": ");
  return [
    notice(stuck ? "warn" : "info", title, text),
    unconfirmedSteps(rollback),
    earlierLinks(rollback),
    lostCalls(rollback),
    total > 0 && card("Rollback", [rows, olderCalls(rollback)]),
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
const previewList = (title, items) =>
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

export const noUndoChoice = () => checkbox("Start no undo", "no_undo", "The effects remain, including those of children.");

/** The choices of the cancel dialog, with a preview of what each undoes. @param {Run} run */
export function rollbackChoice(run) {
  const preview = h("div.preview", { role: "status" });
  const boxes = [checkbox("Roll back", "rollback", "Compensate the calls that succeeded, newest first, including those of children."), noUndoChoice()];
  const inputs = boxes.map((box) => /** @type {HTMLInputElement} */ (box.querySelector("input")));
  const undoList = (/** @type {RollbackCall[]} */ undos) =>
    previewList("Starts these undos", undos.map((call) => [`${call.step_id} `, small(call.compensate_tool ?? "if the call succeeds and has one")]));
  let latest = 0;
  async function refresh() {
    const turn = ++latest;
    /** @type {Promise<{rollback?: RollbackSummary, undos: RollbackCall[]}>} */
    const request = post(path`/runs/${run.run_id}/cancel`, { ...PREVIEW, ...Object.fromEntries(inputs.map(({ name, checked }) => [name, checked])) });
    const content = await request.then(({ rollback, undos }) => (rollback ? rollbackPreview(rollback) : undoList(undos)), errorNotice);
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
  const done = run.rollback && !(run.rollback.ended_at && run.rollback.undone + run.rollback.kept < run.rollback.total);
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

const DECISION = "decision:";
const SIGNAL_CHOICES = { "": "Not decided", reuse: "Deliver it again", leave: "Leave it, and wait for a new one" };

/** @param {Record<string, unknown>} values */
export function retryRequest({ mode, from, ...values }) {
  /** @type {Record<string, string[]>} */
  const decisions = {};
  for (const key of Object.keys(values).filter((name) => name.startsWith(DECISION))) {
    (decisions[String(values[key])] ??= []).push(key.slice(DECISION.length));
    delete values[key];
  }
  return { ...values, ...decisions, ...(mode === "from" ? { from } : mode !== "restart" && { [String(mode)]: true }) };
}

/** @param {Decidable} effect */
export function effectChoice({ name, kind, undoable }) {
  const choices = kind === "signal" ? SIGNAL_CHOICES : {
    "": "Ask if a new call comes first",
    reuse: "Reuse it even if its request has changed",
    ...(undoable && { undo: "Undo it" }),
    leave: "Leave it, and send new calls",
  };
  const options = Object.entries(choices).map(([value, label]) => h("option", { value }, label));
  return h("label.field", {}, name, h("select", { name: DECISION + name }, options));
}

export const afterHookChoice = () => checkbox("Allow after a failure hook", "allow_after_hook", "The hook undoes no work that is reused.");

/**
 * Counts the items that share a kind and a fate if there are more than `shown`, and lists those only on request.
 * @param {PreviewItem[]} items @param {number} shown @param {(item: PreviewItem) => Child} line
 */
function counted(items, shown, line) {
  return [...Map.groupBy(items, ({ kind, note }) => `${kind}: ${note}`).values()].flatMap((group) => {
    if (group.length <= shown) return group.map(line);
    const [{ kind, note }] = group;
    const summary = h("summary", {}, kind === "child" ? `${count(group.length)} children` : plural(group.length, kind), " ", small(`each: ${note}`));
    return [h("details", {}, summary, h("ul", {}, group.map((item) => h("li", {}, item.operation_id ? line(item) : item.name))))];
  });
}

/** @param {RetryPreview} preview */
function retryPreview({ reused, repeated, refusal, warning, resumes, signals }) {
  const item = (/** @type {PreviewItem} */ { name, kind, note }) => [`${name} `, small(`${kind}: ${note}`)];
  const consumed = [...new Set(signals.map(({ signal }) => `signal:${signal}`))];
  const standing = reused.filter((one) => one.operation_id);
  const code = reused.length || resumes ? "the handler's code, except what is reused" : "all of the handler's code";
  return [
    refusal && notice("warn", "This retry would be refused now.", `${capitalize(refusal)}.`),
    warning && notice("warn", `${capitalize(warning)}.`),
    previewList("Reuses", [...(resumes ? ["the last checkpoint"] : []), ...counted(reused.filter((one) => !one.operation_id), REUSED_SHOWN, item)]),
    previewList("Executes or sends again", repeated.length ? counted(repeated, REPEATED_SHOWN, item) : [code]),
    standing.length > 0 && previewList("Stands after the cut", counted(standing, REPEATED_SHOWN, effectChoice)),
    consumed.length > 0 && previewList("Consumed after the cut", consumed.map((name) => effectChoice({ name, kind: "signal" }))),
  ];
}

/** @param {Task} task @param {Run} run */
export function retryAction(task, run) {
  const url = path`/runs/${run.run_id}/retry`;
  const unsettled = run.operations.some(({ status }) => status === "unknown" || status === "dispatching");
  return action(run.failing ? "Retry from a step" : "Retry", () => {
    const preview = h("div.preview", { role: "status" }, "Loading the preview…");
    const steps = h("select", { name: "from" });
    const stepField = h("label.field", { hidden: true }, "Step", steps);
    const modes = radios(
      "mode",
      {
        restart: ["Start again", "Tool calls that succeeded and recorded steps are reused."],
        from: ["From a step", "That step and later ones are executed again. Unchanged calls are reused."],
        resume: ["Resume", "Continue from the last checkpoint."],
        fresh: ["Repeat everything", "Every tool call is made again, including those that succeeded."],
      },
      "restart",
    );
    const fromChoice = /** @type {HTMLElement} */ (modes.children[1]);
    const allow = unsettled && checkbox("Retry despite unsettled operations", "allow_unsettled", "Their effects may happen twice.");
    const afterHook = afterHookChoice();
    let latest = 0;
    /** @returns {Promise<RetryPreview | undefined>} */
    async function refresh() {
      const form = new FormData(/** @type {HTMLFormElement} */ (preview.closest("form")));
      const chosen = { mode: form.get("mode"), from: form.get("from"), allow_unsettled: form.has("allow_unsettled") };
      const turn = ++latest;
      stepField.hidden = chosen.mode !== "from";
      try {
        /** @type {RetryPreview} */
        const answer = await post(url, { ...retryRequest(chosen), allow_after_hook: form.has("allow_after_hook"), ...PREVIEW });
        if (answer.refusal?.includes("--allow-after-hook")) afterHook.hidden = false;
        if (turn === latest) patch(preview, retryPreview(answer));
        return answer;
      } catch (error) {
        if (turn === latest) patch(preview, errorNotice(error));
        return undefined;
      }
    }
    fromChoice.hidden = afterHook.hidden = true;
    for (const control of [modes, steps, allow, afterHook]) if (control) control.onchange = refresh;
    return {
      title: `Retry ${task.task_id}`,
      text: run.failing ? "This replaces the run by a new one, and starts no undo." : "This creates a new run with the same input.",
      confirm: "Retry",
      fields: [modes, stepField, allow, afterHook, preview],
      async prepare() {
        const first = await refresh();
        const names = first?.replays ? [...first.reused, ...first.repeated].map(({ name }) => name) : [];
        patch(steps, names.map((name) => h("option", { value: name }, name)));
        fromChoice.hidden = !names.length;
        if (run.failing && names.length) fromChoice.querySelector("input")?.click();
        return true;
      },
      async run(values, { requestId }) {
        const { run_id, warning, outcome } = await post(url, { ...retryRequest(values), request_id: requestId });
        location.hash = taskUrl({ ...task, run_id });
        if (outcome === "resumed") return "Resumed the run.";
        return warning ? `Created a new run, but ${warning}.` : "Created a new run.";
      },
    };
  });
}
