// Retries, cancels or skips many runs. The preview collects their IDs, and the action takes exactly those.
import { action, field, readForm } from "./actions.js";
import { Problem, post } from "./api.js";
import { small } from "./components.js";
import { h, patch } from "./dom.js";
import { bodyFilter, describeFilter } from "./filters.js";
import { capitalize, count, plural } from "./format.js";
import { afterHookChoice, effectChoice, noUndoChoice, retryRequest } from "./repair.js";
import { retryModes } from "./run-actions.js";

const CHUNK = 100;
const NAMED = 5;
const CHOICES = 50;
const PAST = { retry: "retried", cancel: "cancelled", skip: "skipped" };

/** @param {string} verb @param {Record<string, unknown>} request @param {AbortSignal} closed @param {(n: number) => void} progress */
async function preview(verb, request, closed, progress) {
  /** @type {BulkRun[]} */
  const runs = [];
  const size = verb !== "skip" ? { preview: true, limit: CHUNK } : { limit: 1000 };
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

/** @param {keyof typeof PAST} verb @param {import("./filters.js").Filter} selection @returns {import("./actions.js").Dialog} */
function bulkDialog(verb, selection) {
  const past = PAST[verb];
  const filter = bodyFilter(selection);
  // An age would move on while the dialog is open. The IDs have replaced it.
  const lasting = Object.fromEntries(Object.entries(filter).filter(([name]) => !/(since|until)$/.test(name)));
  const text = h("span", { role: "status" }, "Counting…");
  /** @type {BulkRun[]} */
  let runs = [];
  const optionsOf = (/** @type {Record<string, unknown>} */ values) => (verb === "retry" ? retryRequest(values) : values);
  const step = field("Step", "from", { maxlength: 200 });
  const decisions = h("div.fields");
  const failing = Boolean(filter.failing) || String(filter.group).startsWith("run-");
  const controls = h("div.fields", {}, verb === "retry" ? [retryModes(failing), step, decisions, afterHookChoice()] : noUndoChoice());
  let latest = 0;
  step.hidden = true;

  /** Counts with the chosen options. @param {AbortSignal} closed @param {boolean} newCut the decisions no longer apply */
  async function recount(closed, newCut) {
    if (newCut) decisions.replaceChildren();
    const values = readForm(/** @type {HTMLFormElement} */ (text.closest("form")), ["reason"]);
    const turn = ++latest;
    step.hidden = values.mode !== "from";
    const found = await preview(verb, { ...optionsOf(values), filter }, closed, (n) => turn === latest && patch(text, `Counting… ${count(n)}`));
    if (turn !== latest) return found.length > 0;
    runs = found;
    const open = new Map(runs.flatMap((run) => run.after_cut ?? []).map((item) => [item.name, item]));
    if (!decisions.hasChildNodes()) decisions.append(...[...open.values()].slice(0, CHOICES).map(effectChoice));
    const undos = runs.reduce((sum, run) => sum + (run.undos ?? 0), 0);
    const undone = undos > 0 ? ` This starts ${plural(undos, "undo")}.` : "";
    const rule = failing
      ? "Only runs that wait after an error are affected."
      : verb === "skip" || filter.stopped
        ? "Only runs that stop a key are affected."
        : `Only the latest run of a task is affected, and a child task is ${past} through its parent.`;
    const leftOut = verb === "retry" && !failing && !filter.rolled_back ? " Runs that were rolled back are left out." : "";
    const refused = runs.filter((run) => run.refusal);
    const why = refused.length ? ` Without an option, ${count(refused.length)} will be refused: ${refused[0]?.refusal}.` : "";
    patch(text, [`${plural(runs.length - refused.length, "run")} will be ${past}.${undone}${why} ${rule}${leftOut}`, names(runs)]);
    return runs.length > 0;
  }

  return {
    title: `${capitalize(verb)} runs`,
    text,
    confirm: `${capitalize(verb)} runs`,
    danger: verb !== "retry",
    fields: [describeFilter(selection), verb !== "skip" && controls],
    prepare(closed) {
      controls.onchange = ({ target }) =>
        recount(closed, ["mode", "from"].includes(/** @type {HTMLInputElement} */ (target).name)).catch((error) => patch(text, String(error)));
      return recount(closed, true);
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
        const options = { ...optionsOf(values), ...(later.length > 0 && { also_retried: later }) };
        /** @type {BulkResult} */
        const page = await post(`/bulk/${verb}`, { ...options, filter: { ...lasting, run }, limit: CHUNK });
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
