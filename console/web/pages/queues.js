// Waiting work by tenant and key.
import { pauseAction } from "../actions.js";
import { get, session } from "../api.js";
import { badge, code, empty, small, table, taskLink, time } from "../components.js";
import { h } from "../dom.js";
import { filterForm, listQuery, textFilter } from "../filters.js";
import { count } from "../format.js";

/** @param {Route} route @returns {Promise<View>} */
export async function queuesPage(route) {
  /** @type {{items: Queue[]}} */
  const { items } = await get("/queues", listQuery(route));
  const filters = filterForm(route, [
    textFilter(route, "Handler or tool", "name", { maxlength: 200, placeholder: "Any" }),
    textFilter(route, "Tenant", "tenant", { maxlength: 64, placeholder: "Any tenant" }),
  ]);
  const rows = table(items, {
    Queue: ({ name, kind }) => [name, small(kind)],
    Tenant: ({ tenant_id, tenant_paused }) => [tenant_id, " ", tenant_paused && badge("paused", "warn")],
    Key: ({ waits_for, key, stopped }) => [
      waits_for === "capacity" ? "–" : waits_for === "mailbox" ? "signals" : key === null ? "hidden" : code(key),
      stopped && [" ", badge("stopped", "bad")],
    ],
    Waiting: ({ waiting }) => count(waiting),
    ...(items.some(({ held_by }) => held_by) && { "Held by": (/** @type {Queue} */ { held_by }) => held_by ?? "–" }),
    Since: ({ since }) => time(since),
    "Oldest task": taskLink,
    Actions: ({ tenant_id, tenant_paused }) => !session?.tenants && pauseAction("tenant", tenant_id, tenant_paused),
  });
  return {
    title: "Queues",
    subtitle: "The tenants and keys with the most waiting runs, signals and calls.",
    body: h("div.card", {}, filters, rows || empty("Nothing is waiting", "Runs and calls appear here while they wait for a slot or a limit.")),
  };
}
