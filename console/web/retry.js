// The dialog that retries one run after a preview.
import { action, radios, readForm } from "./actions.js";
import { path, post } from "./api.js";
import { errorNotice, link, notice, operationUrl, small, taskUrl } from "./components.js";
import { h, patch } from "./dom.js";
import { capitalize, count, plural } from "./format.js";
import { postOnce } from "./once.js";
import { PREVIEW, previewList } from "./repair.js";
import { effectChoices, overrideChoices, retryRequest, undecided, withLabels } from "./retry-options.js";

const REUSED_SHOWN = 5;
const REPEATED_SHOWN = 30;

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
function objections({ refusal, warning, unsettled }) {
  const sentence = (/** @type {string} */ message) => `${capitalize(withLabels(message))}.`;
  const calls = unsettled.slice(0, REUSED_SHOWN).map((id) => [" ", link(operationUrl({ operation_id: id }), `Review ${id.split("/").at(-2)}.`)]);
  return [refusal && notice("warn", "This retry would be refused now.", [sentence(refusal), calls]), warning && notice("warn", sentence(warning))];
}

/** @param {RetryPreview} preview @param {(effect: Decidable) => Child} choice */
function fates({ reused, repeated, resumes, signals }, choice) {
  const item = (/** @type {PreviewItem} */ { name, kind, note }) => [`${name} `, small(`${kind}: ${withLabels(note)}`)];
  const consumed = [...new Set(signals.map(({ signal }) => `signal:${signal}`))];
  const standing = reused.filter((one) => one.operation_id);
  const code = reused.length || resumes ? "the handler's code, except what is reused" : "all of the handler's code";
  return [
    previewList("Reuses", [...(resumes ? ["the last checkpoint"] : []), ...counted(reused.filter((one) => !one.operation_id), REUSED_SHOWN, item)]),
    previewList("Executes or sends again", repeated.length ? counted(repeated, REPEATED_SHOWN, item) : [code]),
    standing.length > 0 && previewList("Done after the cut; reused if the retry makes the same call", counted(standing, REPEATED_SHOWN, choice)),
    consumed.length > 0 && previewList("Consumed after the cut", consumed.map((name) => choice({ name, kind: "signal" }))),
  ];
}

const modeChoices = () =>
  radios(
    "mode",
    {
      restart: ["Start again", "Tool calls that succeeded and recorded steps are reused."],
      from: ["From a step", "That step and later ones are executed again. Unchanged calls are reused."],
      resume: ["Resume", "Continue from the last checkpoint."],
      fresh: ["Repeat everything", "Every tool call is made again, including those that succeeded."],
    },
    "restart",
  );

/** @param {Task} task @param {Run} run @returns {import("./actions.js").Dialog} */
function retryDialog(task, run) {
  const url = path`/runs/${run.run_id}/retry`;
  const [verdict, lists] = [h("div.stack", { role: "status" }), h("div.preview", { role: "status" }, "Loading the preview…")];
  const steps = h("select", { name: "from" });
  const stepField = h("label.field", { hidden: true }, "Step", steps);
  const modes = modeChoices();
  const fromChoice = /** @type {HTMLElement} */ (modes.children[1]);
  const overrides = overrideChoices(["allow_unsettled", "allow_superseded", "allow_after_hook", "allow_succeeded"]);
  const choice = effectChoices();
  const fields = h("div.fields", {}, modes, stepField, lists, verdict, overrides.element);
  const chosen = () => readForm(/** @type {HTMLFormElement} */ (fields.closest("form")), ["reason"]);
  /** @type {(values: Record<string, unknown>) => Promise<RetryPreview>} */
  const dryRun = (values) => post(url, { ...retryRequest(values), ...PREVIEW });
  let latest = 0;

  /** @param {(ready: boolean) => void} enable */
  async function refresh(enable) {
    const turn = ++latest;
    stepField.hidden = chosen().mode !== "from";
    enable(false); // what is confirmed must be what the dialog shows
    try {
      // The cut decides which choices apply, and the server refuses any other.
      const cut = await dryRun(undecided(chosen()));
      if (turn !== latest) return undefined;
      patch(lists, fates(cut, choice));
      const hasDecisions = Object.keys(chosen()).length > Object.keys(undecided(chosen())).length;
      const decided = hasDecisions ? await dryRun(chosen()) : cut;
      if (turn !== latest) return undefined;
      patch(verdict, objections(decided));
      overrides.reveal(decided.refusal, decided.unsettled.length > 0);
      return cut;
    } catch (error) {
      if (turn !== latest) return undefined;
      patch(lists, null);
      patch(verdict, errorNotice(error));
      return undefined;
    } finally {
      if (turn === latest) enable(true);
    }
  }

  fromChoice.hidden = true;
  return {
    title: `Retry ${task.task_id}`,
    text: run.failing ? "This replaces the run by a new one, and starts no undo." : "This creates a new run with the same input.",
    confirm: "Retry",
    fields,
    async prepare(_, enable) {
      const first = await refresh(enable);
      const names = first?.replays ? [...first.reused, ...first.repeated].map(({ name }) => name) : [];
      patch(steps, names.map((name) => h("option", { value: name }, name)));
      fromChoice.hidden = !names.length;
      if (run.failing && names.length) /** @type {HTMLInputElement} */ (fromChoice.querySelector("input")).checked = true;
      fields.onchange = () => refresh(enable);
      if (chosen().mode !== "restart" || overrides.element.querySelector(":checked")) await refresh(enable);
      return true;
    },
    async run(values) {
      const { run_id, warning, outcome } = await postOnce(url, retryRequest(values));
      location.hash = taskUrl({ ...task, run_id });
      if (outcome === "resumed") return "Resumed the run.";
      return warning ? `Created a new run, but ${warning}.` : "Created a new run.";
    },
  };
}

/** @param {Task} task @param {Run} run */
export const retryAction = (task, run) => action(run.failing ? "Retry from a step" : "Retry", () => retryDialog(task, run));
