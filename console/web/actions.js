// Operator actions. Each opens a dialog that asks for a reason.
import { JsonText, Problem, Unanswered, isOperator, path, post, withQuery } from "./api.js";
import { errorNotice, notice, small } from "./components.js";
import { byId, h, patch, submitTo } from "./dom.js";
import { capitalize } from "./format.js";
import { AlreadyArrived } from "./once.js";

const TOAST_MS = 6000;
let toastTimer = 0;

/** @param {string} message */
export function toast(message) {
  patch(byId("toast"), message);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => patch(byId("toast"), null), TOAST_MS);
}

/** @param {string} label @param {string} name @param {Attributes} attributes @param {string} [hint] */
export const field = (label, name, attributes = {}, hint) =>
  h("label.field", {}, label, h("input", { name, autocomplete: "off", ...attributes }), small(hint));

/** @param {string} label @param {Attributes} attributes @param {string} [hint] @param {string} [text] the initial one */
const area = (label, attributes, hint, text) =>
  h("label.field", {}, label, h("textarea", { ...attributes, rows: Math.min(10, Math.max(3, text?.split("\n").length ?? 0)), spellcheck: "false" }, text), small(hint));

/** @param {string} label @param {string} name @param {string} [hint] @param {string} [text] the initial one */
export const jsonField = (label, name, hint, text) => area(`${label} (JSON)`, { name }, hint, text);

/** Several lines of text that is not JSON. @type {typeof jsonField} */
export const linesField = (label, name, hint, text) => area(label, { name, "data-plain": true }, hint, text);

/** @param {string} label @param {string} hint @param {Attributes} attributes */
const choice = (label, hint, attributes) => h("label.choice", {}, h("input", attributes), h("span", {}, label, small(hint)));

/** @param {string} label @param {string} name @param {string} hint */
export const checkbox = (label, name, hint) => choice(label, hint, { type: "checkbox", name });

/** @param {string} name @param {Record<string, [label: string, hint: string]>} options @param {string} [initial] */
export function radios(name, options, initial) {
  const inputs = Object.entries(options).map(([value, [label, hint]]) =>
    choice(label, hint, { type: "radio", name, value, required: true, checked: value === initial }),
  );
  return h("fieldset", { "aria-label": capitalize(name) }, inputs);
}

/** Leaves out empty fields and files. @param {HTMLFormElement} form @param {string[]} [optional] required fields that may be empty */
export function readForm(form, optional = []) {
  /** @type {Record<string, unknown>} */
  const values = {};
  for (const [name, entry] of new FormData(form)) {
    if (entry instanceof File) continue;
    const text = String(entry).trim();
    const { type, required, dataset } = /** @type {HTMLInputElement} */ (form.elements.namedItem(name));
    if (!text && required && !optional.includes(name)) throw new Problem(400, `The ${name} must not be blank.`);
    try {
      if (text) values[name] = type === "textarea" && !("plain" in dataset) ? new JsonText(text) : type === "checkbox" || text;
    } catch (error) {
      throw new Problem(400, `The ${name} is not valid JSON.`, String(error));
    }
  }
  return values;
}

/**
 * @typedef {object} Dialog
 * @property {string} title
 * @property {Child} text
 * @property {string} confirm the label of the submit button
 * @property {Child} [fields]
 * @property {boolean} [danger]
 * @property {boolean} [focusReason] the fields are optional, so typing starts in the reason
 * @property {(closed: AbortSignal, enable: (ready: boolean) => void) => Promise<boolean>} [prepare]
 *   the submit button is enabled if this returns true; `enable` changes that later
 * @property {(values: Record<string, unknown>, context: {closed: AbortSignal}) => Promise<string>} run
 *   performs the action and returns the confirmation to show
 */

/** @param {Dialog} options */
function openDialog({ title, text, confirm, fields, danger, focusReason, prepare, run }) {
  const closing = new AbortController();
  const errors = h("div", { role: "alert" });
  const submit = h("button", { class: danger ? "danger" : "primary", disabled: Boolean(prepare) }, confirm);
  const back = h("button", { type: "button", onclick: () => dialog.close() }, "Back");
  const dialog = /** @type {HTMLDialogElement} */ (h("dialog", { "aria-label": title }));
  const enable = (/** @type {boolean} */ ready) => submit.toggleAttribute("disabled", !ready || submit.hasAttribute("hidden"));

  const fail = (/** @type {unknown} */ error) => (dialog.open ? patch(errors, errorNotice(error)) : toast(String(error)));
  const onsubmit = submitTo(async (form) => {
    enable(false);
    patch(errors, null);
    try {
      toast(await run(readForm(form), { closed: closing.signal }));
      dialog.close();
    } catch (error) {
      if (error instanceof AlreadyArrived && dialog.open) patch(errors, notice("info", error.message, error.advice));
      else fail(error);
      // Another press would be a new request, which the dialog does not describe any more.
      submit.hidden = error instanceof AlreadyArrived || error instanceof Unanswered;
    }
    enable(true);
    if (dialog.open) (submit.hidden ? back : submit).focus();
    dispatchEvent(new Event("refresh"));
  });
  const reason = field("Reason", "reason", { required: true, maxlength: 1000 }, "Recorded in the audit log.");
  const buttons = h("div.buttons", {}, back, submit);
  dialog.append(h("form", { onsubmit }, h("h2", {}, title), h("p.muted", {}, text), fields, reason, errors, buttons));
  dialog.onclose = () => {
    closing.abort();
    dialog.remove();
  };
  document.body.append(dialog);
  dialog.showModal();
  if (focusReason) reason.querySelector("input")?.focus();
  prepare?.(closing.signal, enable).then(enable, fail);
}

/** A button that only operators see. @param {string} label @param {() => Dialog} dialog @param {Attributes} [attributes] */
export const action = (label, dialog, attributes) =>
  isOperator() && h("button", { ...attributes, onclick: () => openDialog(dialog()) }, label);

const PAUSE_EFFECTS = {
  handler: "While a handler is paused, its invocations in progress finish and no pod starts new ones.",
  tool: "While a tool is paused, its calls in progress finish and new ones wait.",
  tenant: "While a tenant is paused, its invocations and calls in progress finish. All of its other work waits, in every queue.",
  schedule: "While a schedule is paused, it creates no tasks.",
};

/** @param {keyof typeof PAUSE_EFFECTS} kind @param {string} name @param {boolean} paused @param {string} [tenant] */
export function pauseAction(kind, name, paused, tenant) {
  const verb = paused ? "resume" : "pause";
  const title = `${capitalize(verb)} ${kind} ${name}`;
  /** @type {Dialog["run"]} */
  const run = (values) =>
    post(withQuery(path`/${kind}s/${name}/${verb}`, { tenant }), values).then(() => `${capitalize(verb)}d ${name}.`);
  // A tenant's button also appears in rows that are about something narrower.
  const label = kind === "tenant" ? title : `${capitalize(verb)} ${kind}`;
  return action(label, () => ({ title, text: PAUSE_EFFECTS[kind], confirm: label, run }), { "aria-label": title });
}
