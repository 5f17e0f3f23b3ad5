// Retries, cancels or skips many runs. The preview collects their IDs, and the action takes exactly those.
import { action, checkbox, field, readForm } from "./actions.js";
import { Problem, post } from "./api.js";
import { small, taskLink } from "./components.js";
import { h, patch } from "./dom.js";
import { bodyFilter, describeFilter } from "./filters.js";
import { capitalize, count, plural } from "./format.js";
import { noUndoChoice } from "./repair.js";
import { effectChoices, overrideChoices, retryRequest, undecided, withLabels } from "./retry-options.js";
import { retryModes } from "./run-actions.js";

const CHUNK = 100;
const NAMED = 5;
const CHOICES = 50;
const PAST = { retry: "retried", cancel: "cancelled", skip: "skipped" };

/** @param {string} verb @param {Record<string, unknown>} request @param {AbortSignal} closed @param {(n: number) => void} progress */
async function preview(verb, request, closed, progress, detailed = verb !== "skip") {
  /** @type {BulkRun[]} */
  const runs = [];
  const size = detailed ? { preview: true, limit: CHUNK } : { limit: 1000 };
  let cursor = null;
  do {
    /** @type {BulkResult} */
    const page = await post(`/bulk/${verb}`, { ...request, dry_run: true, ...size, reason: "Preview", cursor });
    runs.push(...page.items);
    progress(runs.length);
    cursor = page.next_cursor;
  } while (cursor && !closed.aborted);
  return runs;
}

/** @param {TaskReference[]} runs */
function names(runs) {
  const first = runs.slice(0, NAMED).map((run) => (run.tenant_id === "default" ? run.task_id : `${run.task_id} (${run.tenant_id})`));
  return runs.length > 0 && small(first.join(", ") + (runs.length > NAMED ? ` and ${count(runs.length - NAMED)} more` : ""));
}

/** Each is a link, because the retry of one run has more options. @param {BulkRun[]} refused */
function refusals(refused) {
  const links = refused.slice(0, NAMED).map((run) => [" ", taskLink(run)]);
  const first = withLabels(refused[0]?.refusal ?? "");
  return refused.length > 0 && h("span.line", {}, `Without an option, ${count(refused.length)} will be refused: ${first}. To decide one by one, open`, links);
}

/** A bulk retry leaves these out unless its filter selects them. @param {Record<string, unknown>} filter @param {AbortSignal} closed */
const rolledBackRuns = (filter, closed) => preview("retry", { filter: { ...filter, rolled_back: true } }, closed, () => {}, false);

/** What the cancellation of children does to their parents. @param {BulkRun[]} runs */
function parentsText(runs) {
  const parents = runs.flatMap(({ parent }) => parent ?? []);
  if (!parents.length) return "";
  const tasks = new Set(parents.map(({ task_id }) => task_id));
  const undos = new Set(parents.flatMap((parent) => parent.undos ?? []).map(({ operation_id }) => operation_id));
  const who = tasks.size === 1 ? `The parent ${parents[0].task_id} fails, unless it handles` : `${count(tasks.size)} parents fail, unless they handle`;
  const further = parents.some((parent) => !parent.undos)
    ? " That may start further undos."
    : undos.size > 0 && ` That starts ${tasks.size === runs.length ? "" : "up to "}${plural(undos.size, "further undo")}.`;
  return ` ${who} the cancellation.${further || ""}`;
}

/** The succeeded calls that the retries would make again. @param {BulkRun[]} runs */
function repeatsText(runs) {
  /** @type {Map<string, number>} */
  const byTool = new Map();
  for (const [tool, calls] of runs.flatMap(({ repeats }) => Object.entries(repeats ?? {}))) byTool.set(tool, (byTool.get(tool) ?? 0) + calls);
  const total = [...byTool.values()].reduce((sum, calls) => sum + calls, 0);
  const tools = [...byTool].map(([tool, calls]) => `${count(calls)} to ${tool}`);
  return total > 0 && h("strong", {}, ` This repeats ${plural(total, "succeeded call")}: ${tools.join(", ")}.`);
}

/** @param {keyof typeof PAST} verb @param {import("./filters.js").Filter} selection @returns {import("./actions.js").Dialog} */
function bulkDialog(verb, selection) {
  const past = PAST[verb];
  const filter = bodyFilter(selection);
  // An age would move on while the dialog is open. The IDs have replaced it.
  const lasting = Object.fromEntries(Object.entries(filter).filter(([name]) => !/(since|until)$/.test(name)));
  const text = h("span", { role: "status" }, "Counting…");
  /** @type {BulkRun[]} */
  let runs = [];
  /** @param {Record<string, unknown>} values @param {Record<string, unknown>} selected */
  const requestOf = ({ rolled_back, ...values }, selected) => ({
    ...(verb === "retry" ? retryRequest(values) : values),
    filter: rolled_back ? { ...selected, rolled_back } : selected,
  });
  const step = field("Step", "from", { maxlength: 200 });
  const decisions = h("div.fields");
  const failing = Boolean(filter.failing) || String(filter.group).startsWith("run-");
  const choice = effectChoices();
  const overrides = overrideChoices(["allow_superseded", "allow_after_hook", "allow_succeeded"]);
  const rolledBack = checkbox("Retry the runs that were rolled back instead", "rolled_back", "The calls that were undone are sent again.");
  const controls = h("div.fields", {}, verb === "retry" ? [rolledBack, retryModes(failing), step, decisions, overrides.element] : noUndoChoice());
  const chosen = () => readForm(/** @type {HTMLFormElement} */ (text.closest("form")), ["reason"]);
  let [latest, leftOut] = [0, 0];
  step.hidden = rolledBack.hidden = true;

  /**
   * Counts with the chosen options. Returns whether any run matches, or nothing if a later count has begun.
   * @param {AbortSignal} closed @param {boolean} newCut other effects may stand after it
   */
  async function recount(closed, newCut) {
    const turn = ++latest;
    const find = (/** @type {Record<string, unknown>} */ values) =>
      preview(verb, requestOf(values, filter), closed, (n) => turn === latest && patch(text, `Counting… ${count(n)}`));
    step.hidden = chosen().mode !== "from";
    let found = await find(newCut ? undecided(chosen()) : chosen());
    if (newCut && turn === latest) {
      const open = new Map(found.flatMap((run) => run.after_cut ?? []).map((item) => [item.name, item]));
      patch(decisions, [...open.values()].slice(0, CHOICES).map(choice));
      if ([...decisions.querySelectorAll("select")].some(({ value }) => value)) found = await find(chosen());
    }
    if (turn !== latest) return undefined;
    runs = found;
    const undos = runs.reduce((sum, run) => sum + (run.undos ?? 0), 0);
    const undone = undos > 0 ? ` This starts ${plural(undos, "undo")}.` : "";
    const rule = failing
      ? "Only runs that wait after an error are affected."
      : verb === "skip" || filter.stopped
        ? "Only runs that stop a key are affected."
        : `Only the latest run of a task is affected, and a child task is ${past} through its parent.`;
    const others = leftOut > 0 && !chosen().rolled_back ? ` Left out because of a rollback: ${plural(leftOut, "run")}.` : "";
    const refused = runs.filter((run) => run.refusal);
    for (const { refusal } of refused) overrides.reveal(refusal);
    const accepted = runs.filter((run) => !run.refusal);
    patch(text, [
      `${plural(accepted.length, "run")} will be ${past}.`,
      repeatsText(accepted),
      `${undone}${parentsText(runs)}${others} ${rule}`,
      names(runs),
      refusals(refused),
    ]);
    return runs.length > 0;
  }

  return {
    title: `${capitalize(verb)} runs`,
    text,
    confirm: `${capitalize(verb)} runs`,
    danger: verb !== "retry",
    fields: [describeFilter(selection), verb !== "skip" && controls],
    async prepare(closed, enable) {
      if (verb === "retry" && !failing && !("rolled_back" in filter)) leftOut = (await rolledBackRuns(filter, closed)).length;
      rolledBack.hidden = leftOut === 0;
      let newCut = true; // until a count has finished
      async function update() {
        enable(false); // what is confirmed must be what the dialog shows
        const ready = await recount(closed, newCut);
        if (ready === undefined) return false;
        newCut = false;
        enable(ready);
        return ready;
      }
      controls.onchange = ({ target }) => {
        newCut ||= ["mode", "from", "rolled_back"].includes(/** @type {HTMLInputElement} */ (target).name);
        update().catch((error) => patch(text, String(error)));
      };
      await update();
      return runs.length > 0;
    },
    async run(values, { closed }) {
      if (values.mode === "from" && !values.from) throw new Problem(400, "Name the step.");
      latest++; // a count in progress must not replace the runs
      let [done, applied, refused] = [0, 0, 0];
      const complete = new Set(); // runs whose followers are all selected
      for (const { run_id, next_follower } of [...runs].reverse()) if (!next_follower || complete.has(next_follower)) complete.add(run_id);
      while (done < runs.length && !closed.aborted) {
        const chunk = runs.slice(done, done + CHUNK);
        const run = chunk.map(({ run_id }) => run_id);
        const later = chunk.flatMap((one) => [one.followed_by, one.next_follower]).filter((id) => complete.has(id));
        const options = { ...requestOf(values, { ...lasting, run }), ...(later.length > 0 && { also_retried: later }) };
        /** @type {BulkResult} */
        const page = await post(`/bulk/${verb}`, { ...options, limit: CHUNK });
        [done, applied, refused] = [done + run.length, applied + page.applied, refused + page.refused];
        patch(text, `${plural(done, "run")} processed. Close this dialog to stop.`);
      }
      const rest = { refused, "no longer matched": done - applied - refused, "not processed": runs.length - done };
      const notes = Object.entries(rest).map(([label, n]) => (n ? `, ${count(n)} ${label}` : ""));
      return `${plural(applied, "run")} ${past}${notes.join("")}.`;
    },
  };
}

/**
 * @param {keyof typeof PAST} verb @param {string} label
 * @param {() => import("./filters.js").Filter} selection read when the button is pressed @param {Attributes} [attributes]
 */
export const bulkAction = (verb, label, selection, attributes) => action(label, () => bulkDialog(verb, selection()), attributes);
