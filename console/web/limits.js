// The limits of one tool or handler: what a tenant or key has left, and the overrides of operators.
import { action, checkbox, field, readForm } from "./actions.js";
import { localTimes } from "./advice.js";
import { Problem, get, post, session } from "./api.js";
import { card, code, errorNotice, notice, small, table, time } from "./components.js";
import { h, patch } from "./dom.js";
import { tenantOf } from "./figures.js";
import { filterForm, textFilter } from "./filters.js";
import { capitalize, count, withZone } from "./format.js";

/**
 * @typedef {object} Override
 * @property {string} id
 * @property {keyof typeof KINDS} kind
 * @property {string | null} tenant_id
 * @property {string | null} key_id
 * @property {number} value
 * @property {string | null} until
 * @property {string} set_at
 * @property {string} [set_by]
 * @property {string} [reason]
 */

/**
 * @typedef {object} Limit
 * @property {keyof typeof KINDS} kind
 * @property {number} limit
 * @property {number} declared
 * @property {string | null} declared_by
 * @property {number | null} used
 * @property {number | null} remaining
 * @property {Override | null} override
 */

const KINDS = { total_budget: "Total budget", key_budget: "Budget for each key", key_concurrency: "Runs of each key" };
const LISTED = 100;

/** @param {number} value */
const amount = (value) => value.toLocaleString("en", { maximumSignificantDigits: 16 });

/** @param {Override} override */
const scopeOf = ({ tenant_id, key_id }) => (tenant_id ? `${key_id ? "one key of " : ""}tenant ${tenant_id}` : "all tenants");

/** A token that is limited to some tenants can only read overrides. @type {typeof action} */
const globalAction = (label, dialog) => !session?.tenants && action(label, dialog);

/** @typedef {{replaced: string, warning: string | null, expect?: string}} Replacement */

/** The scope of the override that a form describes. @param {Record<string, unknown>} values */
function describeScope({ tenant, key, total }) {
  const tenants = tenant || key ? `tenant ${tenant ?? "default"}` : "all tenants";
  return key ? `the key “${key}” of ${tenants}` : total ? `the total of ${tenants}` : tenants;
}

/** @param {Record<string, string>} target @param {Record<string, unknown>} values @returns {Promise<Replacement>} */
const setOverride = (target, values) =>
  post("/overrides", { ...values, ...target, value: Number(values.value), until: values.until && withZone(String(values.until)) });

/**
 * @param {Record<string, string>} target @param {Limit[]} limits @param {string | null} tenant @param {string | null} key
 * @returns {import("./actions.js").Dialog}
 */
function overrideDialog(target, limits, tenant, key) {
  const preview = h("div.stack", { role: "status" });
  let [latest, expect] = [0, ""];
  /** @type {(ready: boolean) => void} */
  let enable;
  /** Returns whether the dialog can be confirmed. */
  async function refresh() {
    const turn = ++latest;
    const { tenant, key, total } = readForm(/** @type {HTMLFormElement} */ (preview.closest("form")), ["reason", "value"]);
    enable(false); // what is confirmed must be what the dialog shows
    try {
      const found = await setOverride(target, { tenant, key, total, value: 0, dry_run: true, reason: "Preview" });
      if (turn !== latest) return false;
      expect = found.expect ?? "";
      patch(preview, [
        h("p", {}, "For ", h("strong", {}, describeScope({ tenant, key, total })), `, the value applies instead of ${localTimes(found.replaced)}.`),
        found.warning && notice("warn", `${capitalize(found.warning)}.`, "Check the spelling."),
      ]);
      enable(true);
      return true;
    } catch (error) {
      if (turn === latest) patch(preview, errorNotice(error));
      return false;
    }
  }
  // A key that was typed is never dropped. The preview says so if the limit has no keys.
  const hasKey = Boolean(key) || limits.some(({ kind }) => kind !== "total_budget");
  const scope = [
    field("Tenant", "tenant", { value: tenant, maxlength: 64, oninput: refresh }, "Empty: all tenants, or the default tenant if there is a key."),
    hasKey && field("Key", "key", { value: key, maxlength: 1000, oninput: refresh }, "Empty: every key."),
    limits.length > 1 && h("div", { onchange: refresh }, checkbox("Override the total", "total", "Instead of the budget for each key.")),
  ];
  return {
    title: `Override the limit of ${Object.values(target)[0]}`,
    text: "The value applies on all pods within seconds, and outlasts deploys. 0 admits nothing.",
    confirm: "Override",
    fields: [
      field("Value", "value", { type: "number", required: true, min: 0, step: 1 }),
      scope,
      field("Until", "until", { maxlength: 64 }, "A duration such as 2h, or a time such as 2030-01-31 17:00 in your zone. Empty: until it is removed."),
      preview,
    ],
    async prepare(_, enableSubmit) {
      enable = enableSubmit;
      await refresh();
      return Boolean(expect);
    },
    async run(values) {
      const { replaced, warning } = await setOverride(target, { ...values, expect }).catch(async (error) => {
        if (error instanceof Problem && error.status === 409) await refresh();
        throw error;
      });
      return `The override is set for ${describeScope(values)}, instead of ${localTimes(replaced)}.${warning ? ` ${capitalize(warning)}.` : ""}`;
    },
  };
}

/** @param {Override} override */
const removeAction = (override) =>
  globalAction("Remove", () => ({
    title: `Remove the override for ${scopeOf(override)}`,
    text: `${KINDS[override.kind]}: ${amount(override.value)}${override.set_by ? `, set by ${override.set_by}` : ""}. A wider override applies instead, or else the declared value.`,
    confirm: "Remove",
    run: (values) => post("/overrides/remove", { ...values, id: override.id, if_set_at: override.set_at }).then(() => "The override is removed."),
  }));

/** @param {Limit[]} limits */
const limitTable = (limits) =>
  table(limits, {
    Kind: ({ kind }) => KINDS[kind],
    Limit: ({ limit, override }) => [amount(limit), override && small(`overridden for ${scopeOf(override)}`)],
    Declared: ({ declared, declared_by }) => [amount(declared), small(declared_by)],
    Used: ({ used }) => used !== null && amount(used),
    Left: ({ remaining }) => (remaining === null ? small("Enter a key") : amount(remaining)),
  });

/** @param {Override[]} overrides */
const overrideTable = (overrides) =>
  table(overrides, {
    "Override for": (override) => [scopeOf(override), small(code(override.key_id?.slice(0, 8)))],
    Kind: ({ kind }) => KINDS[kind],
    Value: ({ value }) => amount(value),
    Until: ({ until }) => time(until) ?? "No end",
    Reason: ({ reason, set_by }) => [reason, small(set_by)],
    Action: removeAction,
  });

/** A tenant's limits do not say who overrode one for all tenants. @param {Override[]} overrides @param {Record<string, string>} target */
async function withReasons(overrides, target) {
  if (session?.tenants || overrides.every(({ set_by }) => set_by)) return overrides;
  /** @type {Page<Override>} */
  const all = await get("/overrides", { ...target, limit: LISTED });
  return overrides.map((override) => all.items.find(({ id }) => id === override.id) ?? override);
}

/** Resolves to nothing if the tool or handler has no limit. @param {Route} route @param {"tool" | "handler"} kind */
export async function limitsCard(route, kind) {
  const [target, tenant, key] = [{ [kind]: route.id }, tenantOf(route), route.query.get("key")];
  /** @type {{tenant_id: string, items: Limit[]}} */
  const limits = await get("/limits", { ...target, tenant, key });
  if (!limits.items.length) return null;
  /** @type {Page<Override>} */
  const overrides = await get("/overrides", { ...target, tenant, key, limit: LISTED });
  const listed = new Set(overrides.items.map(({ id }) => id));
  const wider = limits.items.flatMap(({ override }) => (override && !listed.has(override.id) ? [override] : []));
  const lookUp = [
    textFilter(route, "Tenant", "tenant", { maxlength: 64, placeholder: "default" }),
    textFilter(route, "Key", "key", { maxlength: 1000, placeholder: "A value of key_by" }),
  ];
  const content = [
    filterForm(route, lookUp, ["window", "until"]),
    h("p.note", {}, `What tenant ${limits.tenant_id} has left`, key && [", for the key ", code(key)], "."),
    limitTable(limits.items),
    overrideTable([...(await withReasons(wider, target)), ...overrides.items]),
    overrides.next_cursor && h("p.note", {}, `These are the oldest ${count(LISTED)} overrides. Enter a tenant or key to find another.`),
  ];
  // The fields count as they are shown, even if they have not been applied.
  const typed = (/** @type {string} */ name) =>
    /** @type {HTMLInputElement} */ (document.querySelector(`[aria-label="Limits"] input[name="${name}"]`)).value.trim() || null;
  return card("Limits", content, globalAction("Override", () => overrideDialog(target, limits.items, typed("tenant"), typed("key"))));
}
