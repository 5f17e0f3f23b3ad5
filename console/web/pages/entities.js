// The state of one entity, by name and key.
import { action } from "../actions.js";
import { Problem, getExact, path, post, seesPayloads, withQuery } from "../api.js";
import { card, empty, errorNotice, facts, json, link, notice, taskLink, time } from "../components.js";
import { h } from "../dom.js";
import { filterForm, textFilter } from "../filters.js";
import { count } from "../format.js";

/** @param {string} name @param {string} key @param {string} tenant */
const deleteAction = (name, key, tenant) =>
  action("Delete state", () => ({
    title: `Delete the state of ${key}`,
    text: "The next event receives the initial state. This cannot be undone.",
    confirm: "Delete",
    danger: true,
    run: (values) => post(withQuery(path`/entities/${name}/delete`, { tenant }), { ...values, key }).then(() => "Deleted the state."),
  }));

/** @param {string} name @param {string} key @param {string} tenant */
async function entityView(name, key, tenant) {
  /** @type {Entity} */
  const entity = await getExact(path`/entities/${name}`, { key, tenant, allow_masked: "true" });
  const failed = entity.stopped_by.map((task_id) => [" ", taskLink({ tenant_id: tenant, task_id })]);
  return [
    failed.length > 0 && notice("bad", "This key is stopped.", ["Retry or skip", failed, "."]),
    facts({
      Updated: time(entity.updated_at ?? null),
      "By task": entity.task_id && taskLink({ tenant_id: tenant, task_id: entity.task_id, run_id: entity.run_id }),
      "Waiting events": count(entity.waiting),
      Events: link(withQuery("#/runs", { handler: name, key, tenant }), "show all"),
    }),
    "state" in entity
      ? card("State", json(entity.state), deleteAction(name, key, tenant))
      : card("State", empty("No state is stored", "The next event receives the initial state.")),
  ];
}

/** Keeps the form on the page, so that a wrong name can be corrected. @param {unknown} error */
function unknownName(error) {
  if (error instanceof Problem && error.status === 404) return errorNotice(error);
  throw error;
}

/** @param {Route} route @returns {Promise<View>} */
export async function entitiesPage(route) {
  if (!seesPayloads()) return { title: "Entities", body: empty("Hidden from viewers", "Keys and states are payloads.") };
  const [name, key, tenant] = ["name", "key", "tenant"].map((field) => route.query.get(field));
  const form = filterForm(route, [
    textFilter(route, "Entity", "name", { maxlength: 200, required: true }),
    textFilter(route, "Key", "key", { required: true }),
    textFilter(route, "Tenant", "tenant", { maxlength: 64, placeholder: "default" }),
  ]);
  return {
    title: "Entities",
    subtitle: "The current state of a key.",
    body: [h("div.card", {}, form), name && key && (await entityView(name, key, tenant || "default").catch(unknownName))],
  };
}
