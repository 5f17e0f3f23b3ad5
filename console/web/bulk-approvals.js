// Approves or denies the waiting calls of a filter. The dialog shows their total, and the action takes exactly those.
import { action } from "./actions.js";
import { post, postExact } from "./api.js";
import { notice, small } from "./components.js";
import { h, patch } from "./dom.js";
import { bodyFilter, describeFilter } from "./filters.js";
import { capitalize, count, plural } from "./format.js";

/** @param {BulkDecision["totals"][number]} total */
function totalText({ tool, amount, calls, without_amount }) {
  const sum = Number(JSON.stringify(amount)).toLocaleString("en", { maximumSignificantDigits: 15 });
  const unknown = without_amount > 0 && small(`Also ${plural(without_amount, "call")} whose amount is unknown.`);
  return h("p", {}, `Total for ${tool}: `, h("strong", {}, sum), ` in ${plural(calls - without_amount, "call")}`, unknown);
}

/**
 * @param {"approve" | "deny"} verb @param {import("./filters.js").Filter} selection
 * @param {(request: unknown) => Child} showRequest
 * @returns {import("./actions.js").Dialog}
 */
function bulkDialog(verb, selection, showRequest) {
  const past = verb === "deny" ? "denied" : "approved";
  const filter = bodyFilter(selection);
  const text = h("span", { role: "status" }, "Counting…");
  const review = h("div.preview");
  let expect = "";
  return {
    title: `${capitalize(verb)} calls`,
    text,
    confirm: `${capitalize(verb)} calls`,
    danger: verb === "deny",
    focusReason: true,
    fields: [describeFilter(selection), review],
    async prepare() {
      /** @type {BulkDecision} */
      const found = await postExact(`/bulk/${verb}`, { filter, dry_run: true, reason: "Preview" });
      const refused = verb === "approve" ? found.held : 0;
      const effect = verb === "deny" ? "fail without being sent" : "be sent at once";
      const requests = found.items.map(({ tool_name, task_id, request }) => [small(`${tool_name}, task ${task_id}`), showRequest(request)]);
      expect = found.expect;
      patch(text, `${plural(found.matched - refused, "call")} will ${effect}.${found.more ? " These are the oldest; more are waiting." : ""}`);
      patch(review, [
        found.totals.map(totalText),
        refused > 0 && notice("warn", `${plural(refused, "held call")} will be refused.`, "Decide each of those on its own."),
        found.matched > 0 && h("details", {}, h("summary", {}, "Review the requests"), h("div.scroll.requests", {}, requests)),
      ]);
      return found.matched > refused;
    },
    async run(values) {
      /** @type {BulkDecision} */
      const { applied, refusals } = await post(`/bulk/${verb}`, { ...values, filter, expect });
      return `${plural(applied, "call")} ${past}${refusals.length ? `, ${count(refusals.length)} refused` : ""}.`;
    },
  };
}

/** @param {() => import("./filters.js").Filter} selection read when a button is pressed @param {(request: unknown) => Child} showRequest */
export const bulkApprovalActions = (selection, showRequest) => [
  action("Deny all", () => bulkDialog("deny", selection(), showRequest)),
  action("Approve all", () => bulkDialog("approve", selection(), showRequest)),
];
