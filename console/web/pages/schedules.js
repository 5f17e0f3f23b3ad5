import { action, pauseAction } from "../actions.js";
import { get, path, post, withQuery } from "../api.js";
import { badge, code, empty, link, small, table, time } from "../components.js";
import { h } from "../dom.js";

/** @param {string} name @param {string} tenant @returns {import("../actions.js").Dialog} */
const deleteDialog = (name, tenant) => ({
  title: `Delete schedule ${name}`,
  text: "Tasks that it has already created are not affected.",
  confirm: "Delete",
  danger: true,
  run: (values) => post(withQuery(path`/schedules/${name}/delete`, { tenant }), values).then(() => `Deleted ${name}.`),
});

/** @returns {Promise<View>} */
export async function schedulesPage() {
  /** @type {{items: Schedule[]}} */
  const { items } = await get("/schedules");
  const rows = table(items, {
    Schedule: ({ name, tenant_id }) => [name, tenant_id !== "default" && small(tenant_id)],
    State: ({ paused }) => (paused ? badge("paused", "warn") : badge("active", "good")),
    When: ({ cron, time_zone }) => [code(cron), small(time_zone)],
    Handler: ({ handler }) => handler,
    "Last run": ({ last_run_id, last_status }) =>
      last_status ? link(withQuery("#/runs", { search: last_run_id }), badge(last_status)) : "–",
    "Next run": ({ paused, next_at }) => !paused && time(next_at),
    Actions: ({ name, tenant_id, paused }) => [
      pauseAction("schedule", name, paused, tenant_id),
      " ",
      action("Delete", () => deleteDialog(name, tenant_id), { "aria-label": `Delete schedule ${name}` }),
    ],
  });
  return {
    title: "Schedules",
    subtitle: "Tasks that are submitted at recurring times.",
    body: h("div.card", {}, rows ?? empty("No schedules", "Create one with ", code("holdfast schedule set"), ".")),
  };
}
