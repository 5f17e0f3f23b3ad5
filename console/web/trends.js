// Says in words what a handler's or tool's figures show. They tell only the interval in which something happened.
import { card, code, errorText, link, notice, operationUrl, small, table, taskUrl } from "./components.js";
import { h } from "./dom.js";
import { errorsOf, slowerTone } from "./figures.js";
import { count, duration, interval, minute, plural } from "./format.js";

/** @param {Rollup} rollup @param {string} at */
const between = ({ step_seconds }, at) => `between ${interval(Date.parse(at), 1000 * step_seconds).join(" and ")}`;

/** Names the deploys within an interval, or else the last one before it. @param {Rollup} rollup @param {string} at */
function deploysAround({ deploys, step_seconds }, at) {
  const start = Date.parse(at);
  const named = (/** @type {Rollup["deploys"][number]} */ deploy) => [code(deploy.build), ` at ${minute(Date.parse(deploy.at))}`];
  const within = deploys.filter((one) => Date.parse(one.at) >= start && Date.parse(one.at) < start + 1000 * step_seconds);
  const before = deploys.findLast((one) => Date.parse(one.at) < start);
  if (within.length > 0) return [" Deployed in that interval: ", within.map((one, n) => [n > 0 && ", ", named(one)]), "."];
  return before && [" The last deploy before that was ", named(before), "."];
}

/** Attempts that were retried are history, not an alarm; the overview says whether runs still fail. @param {Rollup} rollup @param {Child} failures */
function errorsNotice(rollup, failures) {
  const failing = rollup.points.filter(errorsOf);
  if (!failing.length) return null;
  const [first, latest] = [failing[0].at, failing[failing.length - 1].at];
  return notice(rollup.total.failed ? "bad" : "info", `${plural(errorsOf(rollup.total), "error")} in this period, the first ${between(rollup, first)}.`, [
    deploysAround(rollup, first),
    latest !== first && ` The latest error was ${between(rollup, latest)}.`,
    rollup.total.failed ? [" ", failures] : " All were attempts, after which the work stayed open.",
  ]);
}

/** @param {Rollup} rollup @param {Child} failures a link to the failed runs */
export function trendNotices(rollup, failures) {
  const { slower, piled_up: pile } = rollup;
  return [
    errorsNotice(rollup, failures),
    slower &&
      notice(slowerTone(slower), `Slower since some time ${between(rollup, slower.at)}.`, [
        `The median duration rose from about ${duration(slower.before_ms)} to at least ${duration(slower.after_ms)}.`,
        deploysAround(rollup, slower.at),
      ]),
    pile &&
      notice("info", `Open runs have piled up since some time ${between(rollup, pile.at)}.`, [
        `Since then, ${count(pile.submitted)} arrived and ${count(pile.ended)} ended. Open runs have no duration yet.`,
        deploysAround(rollup, pile.at),
      ]),
  ];
}

/** @param {Rollup} rollup @param {import("./figures.js").Kind} kind */
export function causesCard({ causes }, kind) {
  const rows = table(causes, {
    Error: ({ error, example }) => [
      error ? errorText(error) : h("span.muted", {}, example ? "Hidden, or replaced by a later error" : "Its run has been purged"),
      error?.step && small(`step ${error.step}`),
    ],
    Count: (cause) => count(cause.count),
    Within: ({ first_at, last_at }) => `${minute(Date.parse(first_at))} to ${minute(Date.parse(last_at))}`,
    Example: ({ example }) =>
      example && link(example.operation_id ? operationUrl({ operation_id: example.operation_id }) : taskUrl(example), example.task_id),
  });
  return rows && card(kind === "tool" ? "Causes of errors" : "Causes of failed attempts", rows);
}
