import { action, radios } from "../actions.js";
import { getExact, path, post, seesPayloads } from "../api.js";
import { bulkApprovalActions } from "../bulk-approvals.js";
import { block, code, empty, facts, link, notice, operationUrl, pager, taskLink, time } from "../components.js";
import { h } from "../dom.js";
import { filterForm, listQuery, shownFilter, textFilter } from "../filters.js";

/**
 * The whole request, never truncated. Invisible and direction-changing characters are escaped, because they could make it
 * read differently from what is sent.
 * @param {unknown} request
 */
function requestText(request) {
  const escape = (/** @type {string} */ unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  const invisible = /(?! )[\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}\x7f-\x9f\u2800\ufffc]/gu;
  return block(JSON.stringify(request, null, 2).replace(invisible, (c) => c.split("").map(escape).join("")));
}

/** @param {EarlierEffect} effect */
const sameness = (effect) => (effect.same_request ? "the same request" : "another request");

/** @param {EarlierEffect} effect */
const earlierEffect = (effect) => [
  h(
    "p.note",
    {},
    effect.choices?.length ? "Earlier effect: " : "Being undone: ",
    link(operationUrl(effect), effect.step_id),
    ` (${effect.handler ?? effect.tool_name}, ${sameness(effect)})`,
  ),
  effect.request !== undefined && requestText(effect.request),
];

/** Each dialog repeats the request that it decides, because a refresh can move the page behind it. @param {Approval} approval */
export function approvalActions({ operation_id, request_digest, request, tool_name, task_id, earlier_effects }) {
  /** @param {string} verb @param {string} done @param {object} [more] @returns {import("../actions.js").Dialog["run"]} */
  const decide = (verb, done, more) => (values) =>
    post(path`/operations/${operation_id}/${verb}`, { ...values, ...more, request_digest }).then(() => `${done} the call to ${tool_name}.`);
  const dialog = () => ({ fields: requestText(request), focusReason: true });
  const deny = action("Deny", () => ({
    ...dialog(),
    title: `Deny the call to ${tool_name}`,
    text: `The call fails without being sent. Task ${task_id} receives your reason.`,
    confirm: "Deny",
    danger: true,
    run: decide("deny", "Denied"),
  }));
  if (earlier_effects) {
    const requests = () => [requestText(request), earlier_effects.map(earlierEffect)];
    /** @param {string} choice @param {string} label @param {string} verb @param {string} done @param {string} text */
    const choose = (choice, label, verb, done, text) => {
      const effects = earlier_effects.filter((one) => one.choices?.includes(choice));
      /** @type {Record<string, [string, string]>} */
      const options = Object.fromEntries(effects.map((one) => [one.operation_id, [one.step_id, sameness(one)]]));
      const title = `${label} an earlier effect`;
      const run = decide(verb, `${done} an earlier effect for`);
      return effects.length > 0 && action(label, () => ({ title, text, fields: [requests(), radios("from", options)], confirm: label, run }));
    };
    return [
      deny,
      earlier_effects.every((one) => one.choices?.includes("leave")) &&
        action("Send as well", () => ({
          title: `Send the call to ${tool_name} as well`,
          text: "The earlier effects stay, and other new calls are sent too. If one of them did the same work, it happens twice.",
          fields: requests(),
          focusReason: true,
          confirm: "Send as well",
          danger: true,
          run: decide("approve", "Approved", { leave_earlier: true }),
        })),
      choose("undo", "Undo", "undo-earlier", "Undoing", "The call is sent once no earlier effect holds it."),
      choose("reuse", "Reuse", "adopt", "Reused", "The call is not sent. It gets the result of the effect that you choose."),
    ];
  }
  return [
    deny,
    action(
      "Approve",
      () => ({
        ...dialog(),
        title: `Approve the call to ${tool_name}`,
        text: `This request of task ${task_id} is sent at once.`,
        confirm: "Approve",
        run: decide("approve", "Approved"),
      }),
      { class: "primary" },
    ),
  ];
}

/** @param {Approval} approval */
const approvalCard = (approval) =>
  h(
    "article.card.approval",
    {},
    h("header", {}, h("h2", {}, approval.tool_name), h("div.buttons", {}, approvalActions(approval))),
    facts({
      Task: taskLink(approval),
      Tenant: approval.tenant_id !== "default" && approval.tenant_id,
      "Call name": link(operationUrl(approval), approval.step_id),
      Amount: approval.amount !== undefined && approval.amount !== null && JSON.stringify(approval.amount),
      Requested: time(approval.requested_at ?? null),
      "Times out": time(approval.expires_at ?? null),
      Digest: code(approval.request_digest),
    }),
    approval.earlier_effects &&
      notice(
        "warn",
        "This call is held, because an effect of an earlier run stands.",
        "Reuse that effect if it did the work of this call. Deny the call if it needs work that the effect undid, as a refund does.",
      ),
    approval.budget_detail && notice("warn", `This call waits because ${approval.budget_detail}.`),
    approval.may_have_been_sent && notice("warn", "This call may have been approved and sent before a failover."),
    seesPayloads() ? requestText(approval.request) : h("p.note", {}, "The request is hidden from viewers."),
    approval.earlier_effects?.map(earlierEffect),
  );

/** @param {Route} route @returns {Promise<View>} */
export async function approvalsPage(route) {
  /** @type {Page<Approval>} */
  const page = await getExact("/approvals", listQuery(route));
  const filters = filterForm(route, [
    textFilter(route, "Tool", "tool", { maxlength: 200, placeholder: "Any tool" }),
    textFilter(route, "Key", "key", { maxlength: 1000, placeholder: "Any key" }),
    textFilter(route, "Task", "task", { maxlength: 200, placeholder: "Any task" }),
    textFilter(route, "Tenant", "tenant", { maxlength: 64, placeholder: "Any tenant" }),
  ]);
  const nothing = !page.items.length && empty("Nothing to approve", "A call appears here if its tool has approval = required, or if it exceeds a budget.");
  return {
    title: "Approvals",
    subtitle: "Tool calls that are sent only if you approve them, oldest first.",
    actions: page.items.length > 1 && bulkApprovalActions(() => shownFilter(route), requestText),
    body: [h("div.card", {}, filters, nothing), page.items.map(approvalCard), pager(route, page)],
  };
}
