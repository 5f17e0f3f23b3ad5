// The steps that a run is executing, and the progress that they have saved.
import { card, code, json, payload, table, time } from "./components.js";
import { h } from "./dom.js";
import { capitalize, duration, moment } from "./format.js";

const PROGRESS_SHOWN = 80;

/** @param {unknown} progress */
function progressCell(progress) {
  const text = JSON.stringify(progress) ?? "";
  return code(text.length > PROGRESS_SHOWN ? `${text.slice(0, PROGRESS_SHOWN)}…` : text);
}

/** @param {Task} task @param {Run} run */
export function executingCard(task, { executing }) {
  if (!executing?.steps) return null;
  const { worker, pod, steps } = executing;
  const rows = table(steps, {
    Step: ({ name, description }) => name ?? capitalize(description),
    For: ({ since }) => duration(Date.parse(task.now) - Date.parse(since)),
    Since: ({ since }) => time(since, moment),
    Attempt: ({ attempt }) => attempt,
    Worker: () => `${worker} on ${pod}`,
    ...(steps.some((step) => "progress" in step) && { Progress: (/** @type {{progress?: unknown}} */ { progress }) => progressCell(progress) }),
  });
  return card("Executing", rows);
}

/** @param {Run} run */
export function progressCard(run) {
  const saved = Object.entries(Object(run.checkpoint).$progress ?? {});
  const values = saved.map(([step, value]) => [step !== "$task" && h("h3", {}, step), json(value)]);
  return saved.length > 0 && payload("Progress", values);
}
