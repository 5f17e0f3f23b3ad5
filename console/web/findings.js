// What needs attention, at the top of the overview. The server decides that, for holdfast status too; this adds the links.
import { consoleAdvice } from "./advice.js";
import { path, withQuery } from "./api.js";
import { badge, block, card, code, facts, link, notice, operationUrl, taskUrl, time } from "./components.js";
import { h } from "./dom.js";
import { moment, plural, relative } from "./format.js";

const TONES = { error: "bad", warning: "warn", note: "info" };

/** @param {Finding} finding @returns {[text: string, href: string] | undefined} */
function linkOf({ kind, handlers: [handler], tool, group }) {
  const runs = (/** @type {Record<string, Parameter>} */ filter) => withQuery("#/runs", { handler, ...filter });
  const queues = withQuery("#/queues", { name: tool ?? handler });
  /** @type {Record<string, [string, string]>} */
  const links = {
    gate: ["Review the gate", "#/gate"],
    losses: ["Review the losses", "#/gate"],
    dead_letters: ["Show the dead letters", "#/dead-letters"],
    approvals: ["Review the requests", "#/approvals"],
    stopped_keys: ["Retry or skip the runs", runs({ stopped: "true" })],
    long_step: ["Show the runs", runs({ executing: "true", order: "oldest" })],
    overdue: ["Show the runs", runs({ status: "running", order: "oldest" })],
    failing_runs: handler ? ["Show the runs", runs({ failing: "true", group, order: "oldest" })] : ["Show all groups", "#/failures"],
    failed_runs: group
      ? ["Show the runs", runs({ status: "failed", group, ended_since: "1h", latest: "true" })]
      : ["Show all groups", "#/failures?ended_since=1h"],
    failing_calls: ["Show the failures", "#/failures"],
    application_down: ["Show the queues", "#/queues"],
    no_pod: ["Show the queues", "#/queues"],
    no_worker: ["Show the queue", queues],
    no_slot: ["Show the queue", queues],
    key_backlog: ["Show the keys", queues],
    paused: ["Show the queue", queues],
    tool_held: ["Show the queue", queues],
  };
  return links[kind];
}

/** @param {string | undefined} at */
const when = (at) => at && [time(at, moment), " ", h("span.muted", {}, `(${relative(Date.parse(at))})`)];

/** @param {Finding} finding */
function findingItem(finding) {
  const { severity, message, handlers, tool, cause, since, deploy, advice, command, output, example } = finding;
  const main = linkOf(finding);
  const details = facts({
    [tool ? "Called by" : "Handler"]: handlers.length > 0 && handlers.map((name, i) => [i > 0 && ", ", link(path`#/handlers/${name}`, name)]),
    [finding.kind === "long_step" ? "Oldest step began" : "Since"]: when(since),
    "Last deploy": deploy && [when(deploy.at), " ", code(deploy.build)],
  });
  const charts = tool ? path`#/tools/${tool}` : handlers.length === 1 && path`#/handlers/${handlers[0]}`;
  const links = [
    main && h("a.button", { href: main[1] }, main[0]),
    example && h("a.button", { href: example.operation_id ? operationUrl({ operation_id: example.operation_id }) : taskUrl(example) }, "Open an example"),
    charts && h("a.button", { href: charts }, "Show the charts"),
  ];
  return h(
    "li",
    { class: TONES[severity] },
    h(
      "div",
      {},
      h("p", {}, badge(severity, TONES[severity]), " ", h("strong", {}, message)),
      cause && h("p.cause", {}, h("span.muted", {}, "Cause: "), cause),
      output && block(output),
      details.childElementCount > 0 && details,
      advice && h("p.muted", {}, consoleAdvice(advice)),
      !main && command && h("p.muted", {}, "For details, run ", code(command), "."),
    ),
    h("div.buttons", {}, links),
  );
}

/** @param {Finding[]} findings */
export const findingsCard = (findings) =>
  findings.length
    ? card("Needs attention", h("ul.findings", {}, findings.map(findingItem)), h("small", {}, plural(findings.length, "finding")))
    : notice("good", "Nothing needs attention.");
