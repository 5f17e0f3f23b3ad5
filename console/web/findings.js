// What needs attention, at the top of the overview. The server decides that, for holdfast status too; this adds the links.
import { actionButtons } from "./advice.js";
import { path, withQuery } from "./api.js";
import { badge, block, card, code, facts, link, notice, operationUrl, taskUrl, time } from "./components.js";
import { h } from "./dom.js";
import { moment, plural, relative } from "./format.js";

export const TONES = { error: "bad", warning: "warn", note: "info" };
/** @type {Record<string, string>} */
const ONSETS = { long_step: "No progress since", slower: "Since about", piled_up: "Since about" };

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
    failed_runs: handler
      ? ["Show the runs", runs({ status: "failed", group, ended_since: "1h", latest: "true" })]
      : ["Show all groups", "#/failures?ended_since=1h"],
    failing_calls: ["Show the failures", "#/failures"],
    application_down: ["Show the queues", "#/queues"],
    no_pod: ["Show the queues", "#/queues"],
    no_worker: ["Show the queue", queues],
    no_slot: ["Show the queue", queues],
    backlog: ["Show the queue", queues],
    piled_up: ["Show the open runs", runs({ status: "running", order: "oldest" })],
    schedule_overdue: ["Show the schedules", "#/schedules"],
    schedule_missed: ["Show the schedules", "#/schedules"],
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
  const { severity, message, handlers, tool, cause, since, deploy, advice, command, output, example, effects, actions } = finding;
  const main = linkOf(finding);
  const details = facts({
    [tool ? "Called by" : "Handler"]: handlers.length > 0 && handlers.map((name, i) => [i > 0 && ", ", link(path`#/handlers/${name}`, name)]),
    [ONSETS[finding.kind] ?? "Since"]: when(since),
    Build: deploy && [code(deploy.build), ", deployed ", when(deploy.at)],
  });
  const charts = tool ? path`#/tools/${tool}` : handlers.length === 1 && path`#/handlers/${handlers[0]}`;
  const links = [
    main && h("a.button", { href: main[1] }, main[0]),
    example && h("a.button", { href: example.operation_id ? operationUrl({ operation_id: example.operation_id }) : taskUrl(example) }, "Open an example"),
    charts && h("a.button", { href: charts }, "Show the charts"),
    actionButtons(actions),
  ];
  return h(
    "li",
    { class: TONES[severity] },
    h(
      "div",
      {},
      h("p", {}, badge(severity, TONES[severity]), " ", h("strong", {}, message)),
      cause && h("p.cause", {}, h("span.muted", {}, "Cause: "), cause),
      effects?.map((effect) => h("p", {}, h("span.muted", {}, "Effect: "), effect)),
      output && block(output),
      details.childElementCount > 0 && details,
      advice && h("p.muted", {}, advice),
      !main && !charts && command && h("p.muted", {}, "For details, run ", code(command), "."),
    ),
    h("div.buttons", {}, links),
  );
}

/** @param {Finding[]} findings */
export function findingsCard(findings) {
  if (!findings.length) return notice("good", "Nothing needs attention.");
  const title = findings.some(({ severity }) => severity !== "note") ? "Needs attention" : "Notes";
  return card(title, h("ul.findings", {}, findings.map(findingItem)), h("small", {}, plural(findings.length, "finding")));
}

/** Failing work is coloured only once it is more than a note. @param {Status} status */
export function failingTone({ findings }) {
  const worst = findings?.find(({ kind, severity }) => kind.startsWith("failing_") && severity !== "note");
  return worst && TONES[worst.severity];
}
