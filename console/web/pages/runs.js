import { field } from "../actions.js";
import { get } from "../api.js";
import { code, empty, here, labels, link, pager, runBadge, small, table, tabs, taskLink, time } from "../components.js";
import { h, submitTo } from "../dom.js";
import { duration, plural } from "../format.js";
import { bulkAction } from "../run-actions.js";

const STATUSES = {
  All: "",
  Pending: "pending",
  "In progress": "running",
  Succeeded: "succeeded",
  Failed: "failed",
  Cancelled: "cancelled",
};
const AGES = { "": "Any time", "15m": "Last 15 minutes", "1h": "Last hour", "24h": "Last 24 hours", "7d": "Last 7 days" };
const FILTERS = ["status", "search", "handler", "tenant", "label", "since", "until"];

/** @param {Route} route @param {Status} status */
function filterForm(route, status) {
  const value = (/** @type {string} */ name) => route.query.get(name) ?? "";
  const onchange = (/** @type {Event} */ event) => /** @type {HTMLSelectElement} */ (event.target).form?.requestSubmit();
  /** @param {string} label @param {string} name @param {string[][]} choices */
  function select(label, name, choices) {
    const all = choices.some(([key]) => key === value(name)) ? choices : [...choices, [value(name), value(name)]];
    return h(
      "label.field",
      {},
      label,
      h(
        "select",
        { name, onchange },
        all.map(([key, text]) => h("option", { value: key, selected: key === value(name) }, text)),
      ),
    );
  }
  const onsubmit = submitTo((form) => {
    location.hash = here(route, Object.fromEntries([...new FormData(form)].map(([name, text]) => [name, String(text).trim()])));
  });
  return h(
    "form.filters",
    { role: "search", onsubmit },
    field("Search", "search", {
      id: "search",
      type: "search",
      value: value("search"),
      maxlength: 200,
      placeholder: "Task ID or run ID",
    }),
    select("Handler", "handler", [["", "Any handler"], ...status.handlers.map(({ name }) => [name, name])]),
    field("Tenant", "tenant", { value: value("tenant"), maxlength: 64, placeholder: "Any tenant" }),
    field("Label", "label", { value: value("label"), maxlength: 400, placeholder: "key=value" }),
    select("Created", "since", Object.entries(AGES)),
    h("button", {}, "Apply"),
  );
}

/** @param {Record<string, Parameter>} filter @param {string | null} cursor @returns {Promise<Page<RunSummary>>} */
async function findRuns(filter, cursor) {
  /** @type {Page<RunSummary>} */
  const page = await get("/runs", { ...filter, cursor });
  if (cursor || !filter.search || !page.next_cursor || page.items.some(({ task_id }) => task_id === filter.search)) return page;
  // A substring search reads recent runs first. An exact ID is indexed, so it is found at any age.
  /** @type {Page<RunSummary>} */
  const exact = await get("/runs", { ...filter, search: null, task: filter.search });
  return { ...page, items: [...exact.items, ...page.items] };
}

/** @param {Route} route @returns {Promise<View>} */
export async function runsPage(route) {
  const { query } = route;
  const used = FILTERS.filter((name) => query.get(name));
  const filter = Object.fromEntries(used.map((name) => [name, name === "label" ? query.getAll(name) : query.get(name)]));
  const [status, page] = await Promise.all([route.status, findRuns(filter, query.get("cursor"))]);

  function nothing() {
    if (page.next_cursor) return empty("No match so far", "The next page searches older runs.");
    if (!used.length) return empty("No runs yet", "Submit a task: ", code(`holdfast submit --task hello --input '{"steps":[]}'`));
    return empty(
      "No run matches",
      link("#/runs", "Clear the filters"),
      ", or look for a rejected submission in ",
      link("#/dead-letters", "dead letters"),
      ".",
    );
  }
  const rows = table(page.items, {
    Task: (run) => [taskLink(run), run.tenant_id !== "default" && small(run.tenant_id)],
    Status: (run) => [
      runBadge(run),
      !run.is_last ? small("has a newer run") : run.failures > 0 && small(plural(run.failures, "failed attempt")),
    ],
    Handler: (run) => run.handler,
    Labels: labels,
    Created: (run) => time(run.created_at),
    Duration: (run) => duration(Date.parse(run.ended_at ?? status.now) - Date.parse(run.created_at)),
  });
  const canRetry = filter.status === "failed" || filter.status === "cancelled";
  const canCancel = used.length > 0 && page.items.some(({ condition }) => condition !== "ended");
  return {
    title: "Runs",
    actions: [rows && canRetry && bulkAction("retry", filter, status.now), canCancel && bulkAction("cancel", filter, status.now)],
    body: [tabs(route, "status", STATUSES), h("div.card", {}, filterForm(route, status), rows ?? nothing()), pager(route, page)],
  };
}
