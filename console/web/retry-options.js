// The options that the dialogs for one retry and for many share.
import { checkbox } from "./actions.js";
import { h } from "./dom.js";

const DECISION = "decision:";
const SIGNAL_CHOICES = { "": "Not decided", reuse: "Deliver it again", leave: "Leave it, and wait for a new one" };

const OVERRIDES = {
  allow_unsettled: ["Retry despite unsettled operations", "Their effects may happen twice."],
  allow_superseded: ["Allow after a later input", "The older input is applied after a newer one of its key, and may overwrite it."],
  allow_after_hook: ["Allow after a failure hook", "The hook undoes no work that is reused."],
  allow_succeeded: ["Allow after a success", "The task executes again, and publishes another result."],
};

/** The labels of the controls for the command's options, which the server's messages name. @type {Record<string, string>} */
const LABELS = {
  ...Object.fromEntries(Object.entries(OVERRIDES).map(([name, [label]]) => [`--${name.replaceAll("_", "-")}`, label])),
  "--from": "From a step",
  "--fresh": "Repeat everything",
  "--resume": "Resume",
};

/** @param {string} message */
export const withLabels = (message) =>
  message
    .replace(/(?:with )?--from (its?)\b/g, "from $1")
    .replace(/--(reuse|leave) signal:\S+/g, (_, /** @type {"reuse" | "leave"} */ word) => `“${SIGNAL_CHOICES[word]}”`)
    .replace(/(?:holdfast retry )?(--[a-z-]+)/g, (text, option) => (Object.hasOwn(LABELS, option) ? `“${LABELS[option]}”` : text));

/** The checkboxes that overrule a refusal. They are folded until reveal() gets one. @param {(keyof typeof OVERRIDES)[]} names */
export function overrideChoices(names) {
  const boxes = names.map((name) => checkbox(OVERRIDES[name][0], name, OVERRIDES[name][1]));
  const element = h("details", {}, h("summary", {}, "Overrule a refusal"), h("fieldset", { "aria-label": "Overrides" }, boxes));
  function reveal(/** @type {string | null | undefined} */ refusal, unsettled = false) {
    if (refusal && (unsettled || refusal.includes("--allow-"))) element.toggleAttribute("open", true);
  }
  return { element, reveal };
}

/** The server reads a name as a pattern. @param {string} name */
const literal = (name) => name.replace(/[*?[\\]/g, "\\$&");

/** Turns the values of a form into the fields of a request. @param {Record<string, unknown>} values */
export function retryRequest({ mode, from, ...values }) {
  /** @type {Record<string, string[]>} */
  const decisions = {};
  for (const key of Object.keys(values).filter((name) => name.startsWith(DECISION))) {
    (decisions[String(values[key])] ??= []).push(literal(key.slice(DECISION.length)));
    delete values[key];
  }
  return { ...values, ...decisions, ...(mode === "from" ? { from } : mode !== "restart" && { [String(mode)]: true }) };
}

/** The values of a form without its decisions. @param {Record<string, unknown>} values */
export const undecided = (values) => Object.fromEntries(Object.entries(values).filter(([name]) => !name.startsWith(DECISION)));

/** Returns a function that draws the choice for an effect or signal. It keeps each choice under its name when the list changes. */
export function effectChoices() {
  /** @type {Map<string, string>} */
  const chosen = new Map();
  return (/** @type {Decidable} */ { name, kind, undoable }) => {
    const choices = kind === "signal" ? SIGNAL_CHOICES : {
      "": "Ask if a new call comes first",
      reuse: "Reuse it even if its request has changed",
      ...(undoable && { undo: "Undo it" }),
      leave: "Leave it, and send new calls",
    };
    const options = Object.entries(choices).map(([value, label]) => h("option", { value, selected: value === chosen.get(name) }, label));
    const onchange = (/** @type {Event} */ event) => chosen.set(name, /** @type {HTMLSelectElement} */ (event.target).value);
    return h("label.field", {}, name, h("select", { name: DECISION + name, onchange }, options));
  };
}
