// The dialog that submits a task.
import { action, field, jsonField } from "./actions.js";
import { isOperator, post } from "./api.js";
import { small, taskUrl } from "./components.js";
import { h } from "./dom.js";
import { keepingId, requestIdFor } from "./once.js";

/** @type {Record<string, string>} */
const OUTCOMES = {
  created: "Started the task.",
  duplicate: "The submission is a duplicate: this task already has a run. Use another task ID, or retry the run.",
  waiting: "Kafka has the task, but no pod has read it yet.",
};

/** @param {string} title @param {Record<string, unknown>} values */
async function submit(title, values) {
  // Deduplication by task ID makes a second try safe, also after the input was corrected.
  const { outcome } = await keepingId(title, String(values.task_id), () => post("/tasks", { input: {}, ...values }));
  if (outcome !== "waiting") location.hash = taskUrl({ task_id: String(values.task_id), tenant_id: String(values.tenant_id ?? "default") });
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
    jsonField("Labels", "labels", 'Such as {"customer": "acme"}. Optional.', labels),
    field("Task ID", "task_id", { required: true, maxlength: 200, value: requestIdFor(title) }),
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
  const text = (/** @type {unknown} */ value) => JSON.stringify(value ?? undefined, null, 2);
  return action("Start again with this input", () =>
    startDialog(`Start ${task.task_id} again`, { handler, input: text(input), labels: text(labels), tenant: task.tenant_id }, []),
  );
}
