// Filters of list pages. The URL holds them, and the server validates them, so none is ever dropped.
import { field } from "./actions.js";
import { here } from "./components.js";
import { h, submitTo } from "./dom.js";
import { withZone, words } from "./format.js";

/** @typedef {Record<string, string[]>} Filter */

export const AGES = { "": "Any time", "15m": "Last 15 minutes", "1h": "Last hour", "24h": "Last 24 hours", "7d": "Last 7 days" };

const isTime = (/** @type {string} */ name) => /(since|until)$/.test(name);

/** Every parameter that has a value, except the cursor. @param {Iterable<[string, unknown]>} entries @returns {Filter} */
export function filterOf(entries) {
  const filter = new Map();
  for (const [name, entry] of entries) {
    const value = isTime(name) ? withZone(String(entry).trim()) : String(entry).trim();
    if (value && name !== "cursor") filter.set(name, [...(filter.get(name) ?? []), value]);
  }
  return Object.fromEntries(filter);
}

/** The parameters for the request of a list. @param {Pick<Route, "query">} route */
export const listQuery = (route) => ({ ...filterOf(route.query), cursor: route.query.get("cursor") });

/** The filter that the page shows, including what was typed but not applied yet. @param {Route} route */
export function shownFilter(route) {
  const form = /** @type {HTMLFormElement | null} */ (document.querySelector("form.filters"));
  const controlled = [...(form?.elements ?? [])].map((element) => element.getAttribute("name"));
  return filterOf([...[...route.query].filter(([name]) => !controlled.includes(name)), ...(form ? new FormData(form) : [])]);
}

const BOOLEANS = ["latest", "rolled_back", "rollback_blocked", "continued", "stopped", "failing", "children", "executing"];

/** The filter as a request body has it. @param {Filter} filter @returns {Record<string, unknown>} */
export const bodyFilter = (filter) =>
  Object.fromEntries(
    Object.entries(filter).map(([name, values]) => [
      name,
      name === "label" || name === "run" ? values : BOOLEANS.includes(name) ? values[0] === "true" : values[0],
    ]),
  );

/** @param {Filter} filter */
export function describeFilter(filter) {
  const terms = Object.entries({ tenant: ["any"], ...filter }).flatMap(([name, values]) =>
    name === "run" ? `${values.length} selected` : values.map((value) => `${words(name)}: ${value}`),
  );
  return h(
    "p.terms",
    {},
    "Filter ",
    terms.map((term) => h("span.chip", {}, term)),
  );
}

const apply = (/** @type {Event} */ event) => /** @type {HTMLSelectElement} */ (event.target).form?.requestSubmit();

/** @param {Route} route @param {string} label @param {string} name @param {string[][]} choices value and text */
export function selectFilter(route, label, name, choices) {
  const value = route.query.get(name) ?? "";
  const all = choices.some(([key]) => key === value) ? choices : [...choices, [value, value]];
  const options = all.map(([key, text]) => h("option", { value: key, selected: key === value }, text));
  return h("label.field", {}, label, h("select", { name, onchange: apply }, options));
}

/** Keeps a mistyped time in its field. The server's refusal would replace the page. @param {Event} event */
function checkTime(event) {
  const input = /** @type {HTMLInputElement} */ (event.target);
  const text = withZone(input.value.trim());
  const valid = /^(\d{1,5}[smhd])?$/.test(text) || (/^\d{4}-\d\d-\d\d[Tt][\d:.]{8,}([Zz]|[+-]\d\d:\d\d)$/.test(text) && !Number.isNaN(Date.parse(text)));
  input.setCustomValidity(valid ? "" : "Enter a date such as 2030-01-31, a time such as 2030-01-31 08:00, or an age such as 2h.");
}

/** One field for each value in the URL. @param {Route} route @param {string} label @param {string} name @param {Attributes} attributes */
export const textFilter = (route, label, name, attributes) =>
  (route.query.has(name) ? route.query.getAll(name) : [""]).map((value) =>
    field(label, name, { value, ...attributes, ...(isTime(name) && { placeholder: "2030-01-31 08:00", oninput: checkTime }) }),
  );

/** Hides fields until they are asked for, or one of them has a value. @param {Route} route @param {Child} fields */
export function moreFilters(route, fields) {
  const group = h("div.filters", {}, fields);
  const open = [...group.querySelectorAll("[name]")].some((element) => route.query.get(element.getAttribute("name") ?? ""));
  return h("details", { open }, h("summary", {}, "More filters"), group);
}

/** Filters without a field are listed below the fields. @param {Route} route @param {Child} fields @param {string[]} [shownElsewhere] */
export function filterForm(route, fields, shownElsewhere = []) {
  const onsubmit = submitTo(() => {
    const cleared = Object.fromEntries([...route.query.keys()].map((name) => [name, null]));
    location.hash = here(route, { ...cleared, ...shownFilter(route) });
  });
  const form = h("form.filters", { role: "search", onsubmit }, fields, h("button", {}, "Apply"));
  const names = [...shownElsewhere, ...[...form.querySelectorAll("[name]")].map((element) => element.getAttribute("name"))];
  const others = Object.entries(filterOf(route.query))
    .filter(([name]) => !names.includes(name))
    .map(([name, values]) =>
      h("a.chip", { href: here(route, { [name]: null }), title: "Remove this filter" }, `${words(name)}: ${values.join(", ")} ×`),
    );
  if (others.length) form.append(h("p.terms", {}, others));
  return form;
}
