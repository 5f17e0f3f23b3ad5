import { get, isOperator, seesPayloads } from "../api.js";
import { bulkAction } from "../bulk-runs.js";
import { code, empty, errorText, here, labels, link, pager, runBadge, small, table, tabs, taskLink, time } from "../components.js";
import { h } from "../dom.js";
import { AGES, filterForm, filterOf, moreFilters, selectFilter, shownFilter, textFilter } from "../filters.js";
import { duration, plural } from "../format.js";
import { startAction } from "../start-task.js";

const STATUSES = {
  All: "",
  Pending: "pending",
  "In progress": "running",
  Succeeded: "succeeded",
  Failed: "failed",
  Cancelled: "cancelled",
};

const RUN_ID = /^[0-9a-f-]{36}$/i;

const ROLLBACKS = {
  in_progress: "rollback not finished",
  ended: "rolled back",
  recovered: "succeeded after a rollback",
  child: "a child was rolled back",
};

/** @param {keyof typeof ROLLBACKS} state @param {RunSummary["rollback_counts"]} counts */
function rollbackText(state, counts) {
  if (!counts || (counts.undone > 0 && counts.kept === 0)) return ROLLBACKS[state];
  const standing = counts.kept > 0 ? `; ${plural(counts.kept, "call")} ${counts.kept === 1 ? "stands" : "stand"}` : "";
  return `${counts.undone === 0 ? "its rollback undid nothing" : "partly rolled back"}${standing}`;
}

/** The IDs of the ticked runs. They belong to one URL. */
const ticked = { hash: "", ids: new Set() };

/** @param {Route} route @param {Status} [status] */
const fields = (route, status) => [
  textFilter(route, "Search", "search", { id: "search", type: "search", maxlength: 200, placeholder: "Task ID, run ID or label=value" }),
  status
    ? selectFilter(route, "Handler", "handler", [["", "Any handler"], ...status.handlers.map(({ name }) => [name, name])])
    : textFilter(route, "Handler", "handler", { maxlength: 200, placeholder: "Any handler" }),
  selectFilter(route, "Child tasks", "children", [
    ["", "Show"],
    ["false", "Hide"],
    ["true", "Only"],
  ]),
  selectFilter(route, "Order", "order", [
    ["", "Newest first"],
    ["oldest", "Oldest first"],
  ]),
];

/** @param {Route} route */
const rareFields = (route) => [
  textFilter(route, "Tenant", "tenant", { maxlength: 64, placeholder: "Any tenant" }),
  textFilter(route, "Label", "label", { maxlength: 400, placeholder: "key=value" }),
  seesPayloads() && textFilter(route, "Key", "key", { placeholder: "Any key" }),
  selectFilter(route, "Created", "since", Object.entries(AGES)),
  textFilter(route, "Created before", "until", { maxlength: 40 }),
  textFilter(route, "Build", "build", { maxlength: 200, placeholder: "Any build" }),
  textFilter(route, "Pinned to", "pinned", { maxlength: 200, placeholder: "Any build" }),
  selectFilter(route, "Ended", "ended_since", Object.entries(AGES)),
  selectFilter(route, "Rolled back", "rolled_back", [
    ["", "Show"],
    ["false", "Hide"],
    ["true", "Only"],
  ]),
  selectFilter(route, "Blocked rollback", "rollback_blocked", [
    ["", "Show"],
    ["true", "Only"],
  ]),
  selectFilter(route, "In a long step", "executing", [
    ["", "Show"],
    ["true", "Only"],
  ]),
  selectFilter(route, "Stopping a key", "stopped", [
    ["", "Show"],
    ["true", "Only"],
  ]),
  selectFilter(route, "Continued runs", "continued", [
    ["", "Hide"],
    ["true", "Show"],
  ]),
  selectFilter(route, "Replaced runs", "latest", [
    ["", "Show"],
    ["true", "Hide"],
  ]),
];

/** @param {import("../filters.js").Filter} filter @param {string | null} cursor @returns {Promise<Page<RunSummary>>} */
async function findRuns(filter, cursor) {
  const search = filter.search?.[0];
  const continued = String(Boolean(filter.run) || RUN_ID.test(search ?? ""));
  /** @type {Page<RunSummary>} */
  const page = await get("/runs", { continued, ...filter, cursor });
  if (cursor || !search || filter.task || !page.next_cursor || page.items.some(({ task_id }) => task_id === search)) return page;
  // A substring search reads recent runs first. An exact ID is indexed, so it is found at any age.
  /** @type {Page<RunSummary>} */
  const exact = await get("/runs", { continued, ...filter, search: null, task: search });
  return { ...page, items: [...exact.items, ...page.items] };
}

/**
 * Turns a search for key=value into the filter "label", so that bulk actions get the runs that the page shows. A task ID can
 * contain "=" too, so the search stays if no run has that label.
 * @param {Route} route
 */
async function searchLabel(route) {
  const search = route.query.get("search")?.trim();
  if (!search || !/^[^=]+=/.test(search)) return;
  const hash = location.hash;
  /** @type {Page<RunSummary>} */
  const { items } = await get("/runs", { label: search, tenant: route.query.get("tenant"), limit: 1 });
  if (items.length && hash === location.hash) location.replace(here(route, { search: null, label: [...route.query.getAll("label"), search] }));
}

/** Bulk actions have an order of their own. @param {import("../filters.js").Filter} filter */
const unordered = (filter) => Object.fromEntries(Object.entries(filter).filter(([name]) => name !== "order"));

/** @param {RunSummary} run */
function tick({ run_id, task_id }) {
  function onchange() {
    if (!ticked.ids.delete(run_id)) ticked.ids.add(run_id);
    dispatchEvent(new Event("refresh"));
  }
  const checked = ticked.ids.has(run_id);
  return h("input.tick", { type: "checkbox", "aria-label": `Select ${task_id}`, "data-controlled": true, checked, onchange });
}

/** @param {Route} route @param {Page<RunSummary>} page @param {boolean} filtered */
function nothing(route, page, filtered) {
  if (page.next_cursor) return empty("No match so far", "The next page searches older runs.");
  if (!filtered) return empty("No runs yet", "Submit a task: ", code(`holdfast submit --task hello --input '{"steps":[]}'`));
  return empty(
    "No run matches",
    link(`#${route.path}`, "Clear the filters"),
    ", or look for a rejected submission in ",
    link("#/dead-letters", "dead letters"),
    ".",
  );
}

/** @param {Route} route @returns {Promise<View>} */
export async function runsPage(route) {
  await searchLabel(route);
  const listed = filterOf(route.query);
  const filter = unordered(listed);
  const [status, page] = await Promise.all([route.status.catch(() => undefined), findRuns(listed, route.query.get("cursor"))]);
  const now = status ? Date.parse(status.now) : Date.now();
  const filtered = Object.keys(filter).length > 0;
  const stopped = filter.stopped?.[0] === "true";
  const verb = stopped || ["failed", "cancelled"].includes(filter.status?.[0]) ? "retry" : "cancel";
  const retriable = (/** @type {RunSummary} */ run) => run.stop !== "skipped" && (!run.rollback || filter.rolled_back?.[0] === "true");
  const eligible = page.items.filter((run) => run.is_last && (verb === "retry" ? retriable(run) : run.condition !== "ended"));
  const stillTicked = eligible.map(({ run_id }) => run_id).filter((id) => ticked.hash === location.hash && ticked.ids.has(id));
  Object.assign(ticked, { hash: location.hash, ids: new Set(stillTicked) });

  const rows = table(page.items, {
    Task: (run) => [
      isOperator() && eligible.includes(run) && tick(run),
      taskLink(run),
      run.tenant_id !== "default" && small(run.tenant_id),
      run.error && h("p.error", {}, run.error.step && `Step ${run.error.step}: `, errorText(run.error)),
    ],
    Status: (run) => [
      runBadge(run),
      run.executing && small(`in one step for ${duration(now - Date.parse(run.executing.since))}`),
      run.stop && small(run.stop === "stopped" ? "stops its key" : "skipped"),
      run.rollback && small(rollbackText(run.rollback, run.rollback_counts)),
      !run.is_last ? small(run.continued_as ? "continued as new" : "has a newer run") : run.failures > 0 && small(plural(run.failures, "failed attempt")),
    ],
    Handler: (run) => run.handler,
    Labels: labels,
    Created: (run) => time(run.created_at),
    Duration: (run) => duration((run.ended_at ? Date.parse(run.ended_at) : now) - Date.parse(run.created_at)),
  });
  const label = verb === "retry" ? "Retry" : "Cancel";
  const anyEligible = eligible.length > 0 || (verb === "retry" && Boolean(page.next_cursor));
  return {
    title: "Runs",
    actions: [
      ticked.ids.size > 0 && bulkAction(verb, `${label} ${ticked.ids.size} selected`, () => ({ ...filter, run: [...ticked.ids] })),
      stopped && ticked.ids.size > 0 && bulkAction("skip", `Skip ${ticked.ids.size} selected`, () => ({ ...filter, run: [...ticked.ids] })),
      stopped && page.items.length > 0 && bulkAction("skip", "Skip all matching", () => unordered(shownFilter(route))),
      filtered && anyEligible && bulkAction(verb, `${label} all matching`, () => unordered(shownFilter(route))),
      startAction(route, status),
    ],
    body: [
      tabs(route, "status", STATUSES),
      h("div.card", {}, filterForm(route, [fields(route, status), moreFilters(route, rareFields(route))], ["status"]), rows ?? nothing(route, page, filtered)),
      pager(route, page),
    ],
  };
}
