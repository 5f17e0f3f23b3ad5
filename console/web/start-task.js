// The dialog that submits a task.
import { action, field, jsonField, linesField } from "./actions.js";
import { JsonText, Problem, get, isOperator, post } from "./api.js";
import { small, taskUrl } from "./components.js";
import { h } from "./dom.js";
import { AlreadyArrived, CHANGES_IGNORED, forgetId, keepingId, requestIdFor, unansweredId } from "./once.js";

/** @type {Record<string, string>} */
const OUTCOMES = {
  created: "Started the task.",
  duplicate: "The submission is a duplicate: this task already has a run, so nothing was started.",
  waiting: "Kafka has the task, but no pod has read it yet.",
};
const KEEP_ID = "Keep the task ID and the tenant when you confirm again, so that the task starts only once.";

/** Reads one key=value on each line, or a JSON object. @param {string} text */
function parseLabels(text) {
  try {
    if (text.startsWith("{")) return new JsonText(text);
  } catch (error) {
    throw new Problem(400, "The labels are not valid JSON.", String(error));
  }
  const labels = new Map();
  for (const line of text.split("\n").filter((one) => one.trim())) {
    const [, key, value] = /^([^=]+)=([^]*)$/.exec(line.trim())?.map((part) => part.trim()) ?? [];
    if (!key) throw new Problem(400, `The label “${line.trim()}” is not of the form key=value.`);
    if (labels.has(key)) throw new Problem(400, `The label ${key} is given twice.`);
    labels.set(key, value);
  }
  return Object.fromEntries(labels);
}

/** The text for parseLabels(). Only JSON can hold a line break, or a space at either end of a value. @param {Run["labels"]} labels */
function labelsText(labels) {
  const pairs = Object.entries(labels ?? {});
  const fitsLine = pairs.flat().every((part) => typeof part === "string" && !/^\s|\s$|[\r\n]/.test(part));
  return fitsLine ? pairs.map((pair) => pair.join("=")).join("\n") : JSON.stringify(labels, null, 2);
}

/** @param {TaskReference} task */
const exists = async ({ task_id, tenant_id }) =>
  (await /** @type {Promise<Page<RunSummary>>} */ (get("/runs", { task: task_id, tenant: tenant_id, limit: 1 }))).items.length > 0;

/** @param {string} title @param {Record<string, unknown>} values */
async function submit(title, values) {
  const task = { task_id: String(values.task_id), tenant_id: String(values.tenant_id ?? "default") };
  const { task_id } = task;
  const record = { input: {}, ...values, labels: values.labels && parseLabels(String(values.labels)) };
  const isRepeat = unansweredId(title) === task_id;
  const started = `Task ${task_id} has a run. Starting it under another ID would make its calls a second time.`;
  // Deduplication by task ID makes a second try safe, also after the input was corrected.
  const { outcome } = await keepingId(title, task_id, () => post("/tasks", record), KEEP_ID).catch(async (error) => {
    // A pod's refusal of the changed request would advise another task ID.
    if (!isRepeat || !(error instanceof Problem && error.result) || !(await exists(task))) throw error;
    forgetId(title);
    throw new AlreadyArrived(`${CHANGES_IGNORED} ${started}`);
  });
  if (isRepeat && outcome === "duplicate") throw new AlreadyArrived(started);
  if (outcome !== "waiting") location.hash = taskUrl(task);
  return OUTCOMES[outcome] ?? outcome;
}

/**
 * @param {string} title @param {{handler?: string, input?: string, labels?: string, tenant: string | null}} initial @param {string[]} suggested handlers
 * @returns {import("./actions.js").Dialog}
 */
const startDialog = (title, { handler, input, labels, tenant }, suggested) => ({
  title,
  text: input
    ? "This starts a new task, which makes all of its calls anew. To reuse the calls that succeeded, retry the run instead."
    : "A task ID runs once. If it already has a run, nothing is started.",
  confirm: "Start",
  fields: [
    field("Handler", "handler", { required: true, maxlength: 64, list: "handlers", value: handler }),
    h("datalist", { id: "handlers" }, suggested.map((name) => h("option", { value: name }))),
    jsonField("Input", "input", "An object. Optional.", input),
    linesField("Labels", "labels", "One on each line, such as customer=acme. Optional.", labels),
    field("Task ID", "task_id", { required: true, maxlength: 200, value: requestIdFor(title) }, unansweredId(title) ? `The last request got no response. ${KEEP_ID}` : undefined),
    field("Tenant", "tenant_id", { maxlength: 64, placeholder: "default", value: tenant }),
  ],
  run: (values) => submit(title, values),
});

/** @param {Route} route @param {Status} [status] its handlers are suggested; a session that is limited to tenants has none */
export const startAction = (route, status) =>
  action("Start a task", () => startDialog("Start a task", { tenant: route.query.get("tenant") }, status?.handlers.map(({ name }) => name) ?? []));

/** @param {Task} task @param {Run} run */
export function startAgainAction(task, { handler, input, labels }) {
  if (!isOperator() || input === null) return null;
  // The server puts a text in place of an input that it cannot decrypt, or that is too large.
  if (typeof input !== "object") return small("An input that is not shown cannot be copied.");
  if (JSON.stringify(input).includes('"[masked]"')) return small("A masked input cannot be copied.");
  return action("Start again with this input", () =>
    startDialog(`Start ${task.task_id} again`, { handler, input: JSON.stringify(input, null, 2), labels: labelsText(labels), tenant: task.tenant_id }, []),
  );
}
