import { get, withQuery } from "../api.js";
import { bulkAction } from "../bulk-runs.js";
import { empty, errorText, link, notice, small, table, time } from "../components.js";
import { h } from "../dom.js";
import { failingCards } from "../failing.js";
import { AGES, filterForm, filterOf, selectFilter, shownFilter, textFilter } from "../filters.js";
import { count, plural } from "../format.js";

/** `limit` counts runs here, but sets the page size of other requests. @param {import("../filters.js").Filter} filter @param {FailureGroup} group */
const runsOf = (filter, { group }) => ({
  ...Object.fromEntries(Object.entries(filter).filter(([name]) => name !== "limit")),
  status: ["failed"],
  group: [group],
});

/** @param {Route} route @returns {Promise<View>} */
export async function failuresPage(route) {
  const filter = filterOf(route.query);
  /** @type {FailureGroups} */
  const found = await get("/failures", filter);
  const rows = table(found.items, {
    Error: (group) => [
      link(withQuery("#/runs", runsOf(filter, group)), group.error ? errorText(group.error) : "Hidden or not recorded"),
      small([group.handler, group.error?.step && ` · step ${group.error.step}`]),
    ],
    Runs: (group) => [
      count(group.count),
      group.not_retried < group.count && small(`${count(group.not_retried)} not retried`),
      group.rolled_back > 0 && small(`${count(group.rolled_back)} with a rollback`),
    ],
    First: (group) => time(group.first_at),
    Last: (group) => time(group.last_at),
    Actions: (group) => group.not_retried > 0 && bulkAction("retry", "Retry group", () => runsOf(shownFilter(route), group)),
  });
  const fields = [
    textFilter(route, "Handler", "handler", { maxlength: 200, placeholder: "Any handler" }),
    textFilter(route, "Tool", "tool", { maxlength: 200, placeholder: "Any tool" }),
    textFilter(route, "Tenant", "tenant", { maxlength: 64, placeholder: "Any tenant" }),
    textFilter(route, "Label", "label", { maxlength: 400, placeholder: "key=value" }),
    selectFilter(route, "Ended", "ended_since", Object.entries(AGES)),
    selectFilter(route, "Retried runs", "latest", [
      ["", "Count"],
      ["true", "Hide"],
    ]),
  ];
  return {
    title: "Failures",
    subtitle: `${plural(found.runs, "failed run")}, grouped by handler, step and error. Each group shows its newest error.`,
    body: [
      h(
        "div.stack",
        {},
        failingCards(found.failing, filter),
        !found.complete &&
          notice("warn", `Only the newest ${count(found.runs)} failed runs are counted.`, "Narrow the filter to count all."),
        found.groups > found.items.length &&
          notice("warn", `Only the largest ${found.items.length} of ${count(found.groups)} groups are shown.`),
        h("div.card", {}, filterForm(route, fields), rows ?? empty("No failed runs", "No failed run matches the filter.")),
      ),
    ],
  };
}
