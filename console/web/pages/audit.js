import { localTimes } from "../advice.js";
import { get } from "../api.js";
import { empty, pager, small, table, time } from "../components.js";
import { h } from "../dom.js";
import { listQuery } from "../filters.js";
import { capitalize, dateTime, words } from "../format.js";

/** The IDs of a bulk action would fill the page. @param {string} key @param {unknown} value */
const shorten = (key, value) => (key === "run" && Array.isArray(value) && value.length > 1 ? `${value.length} runs` : value);

/** @param {string} name @param {unknown} value */
function valueText(name, value) {
  if (typeof value !== "string") return JSON.stringify(value, shorten);
  if (name === "until" && value.includes("T") && Date.parse(value)) return dateTime(Date.parse(value));
  return name === "replaced" ? localTimes(value) : value;
}

/** @param {Action} action */
function target({ action, target }) {
  const forAll = action.endsWith("Override") && target.kind && !target.tenant ? { tenants: "all" } : {};
  return Object.entries({ ...target, ...forAll }).map(([name, value]) => small(`${name}: ${valueText(name, value)}`));
}

/** @param {Route} route @returns {Promise<View>} */
export async function auditPage(route) {
  /** @type {Page<Action>} */
  const page = await get("/actions", listQuery(route));
  const rows = table(page.items, {
    Action: (entry) => [capitalize(words(entry.action)), target(entry)],
    By: (entry) => [entry.by, small(`login ${entry.login}`)],
    Reason: (entry) => entry.reason,
    Outcome: (entry) => words(entry.outcome ?? "not recorded"),
    Time: (entry) => time(entry.at),
  });
  return {
    title: "Audit log",
    subtitle: "Operator actions, newest first.",
    body: [
      h(
        "div.card",
        {},
        rows ?? empty("No actions yet", "Retries, cancellations and other actions appear here with their reasons."),
      ),
      pager(route, page),
    ],
  };
}
