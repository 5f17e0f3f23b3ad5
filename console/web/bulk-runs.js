// Retries, cancels or skips many runs. The preview collects their IDs, and the action takes exactly those.
import { action } from "./actions.js";
import { post } from "./api.js";
import { small } from "./components.js";
import { h, patch } from "./dom.js";
import { bodyFilter, describeFilter } from "./filters.js";
import { capitalize, count, plural } from "./format.js";
import { afterHookChoice } from "./repair.js";
import { retryModes, withMode } from "./run-actions.js";

const CHUNK = 100;
const NAMED = 5;
const PAST = { retry: "retried", cancel: "cancelled", skip: "skipped" };

/** @param {string} verb @param {Record<string, unknown>} filter @param {AbortSignal} closed @param {(n: number) => void} progress */
async function preview(verb, filter, closed, progress) {
  /** @type {(TaskReference & { followed_by?: string, next_follower?: string, refusal?: string })[]} */
  const runs = [];
  const size = verb === "retry" ? { preview: true, limit: CHUNK } : { limit: 1000 };
  let cursor = null;
  do {
    /** @type {BulkResult} */
    const page = await post(`/bulk/${verb}`, { filter, dry_run: true, ...size, reason: "Preview", cursor });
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
  /** @type {(TaskReference & { followed_by?: string, next_follower?: string, refusal?: string })[]} */
  let runs = [];
  return {
    title: `${capitalize(verb)} runs`,
    text,
    confirm: `${capitalize(verb)} runs`,
    danger: verb !== "retry",
    fields: [describeFilter(selection), ...(verb === "retry" ? [retryModes(), afterHookChoice()] : [])],
    async prepare(closed) {
      runs = await preview(verb, filter, closed, (n) => patch(text, `Counting… ${count(n)}`));
      const rule =
        verb === "skip" || filter.stopped
          ? "Only runs that stop a key are affected."
          : `Only the latest run of a task is affected, and a child task is ${past} through its parent.`;
      const leftOut = verb === "retry" && !filter.rolled_back ? " Runs that were rolled back are left out." : "";
      const refused = runs.filter((run) => run.refusal);
      const why = refused.length ? ` Without an option, ${count(refused.length)} will be refused: ${refused[0]?.refusal}.` : "";
      patch(text, [`${plural(runs.length - refused.length, "run")} will be ${past}.${why} ${rule}${leftOut}`, names(runs)]);
      return runs.length > 0;
    },
    async run(values, { closed }) {
      let [done, applied, refused] = [0, 0, 0];
      const complete = new Set(); // runs whose followers are all selected
      for (const { run_id, next_follower } of [...runs].reverse()) if (!next_follower || complete.has(next_follower)) complete.add(run_id);
      while (done < runs.length && !closed.aborted) {
        const chunk = runs.slice(done, done + CHUNK);
        const run = chunk.map(({ run_id }) => run_id);
        const later = chunk.flatMap((one) => [one.followed_by, one.next_follower]).filter((id) => complete.has(id));
        const options = { ...withMode(values), ...(later.length > 0 && { also_retried: later }) };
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
