// Rewrites the server's explanations for the console: its buttons and pages replace commands, and local times replace UTC.
import { path } from "./api.js";
import { h } from "./dom.js";
import { capitalize, dateTime } from "./format.js";

const SERVER_TIME = /(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d)(?:\.\d+)?\+00\b/g;

/**
 * The first pattern that matches at a position wins. A command without an equivalent stays.
 * @type {[pattern: RegExp, text: string, href?: string | ((match: string[]) => string)][]}
 */
const PHRASES = [
  [/(?:run|use) holdfast (?:handler|tool|tenant) resume \S+/, "press “Resume” on the overview", "#/"],
  [/holdfast (?:handler|tool|tenant) resume \S+/, "its button on the overview", "#/"],
  [/holdfast signal .*/, "“Send signal”."],
  [/holdfast retry \S+ --split/, "“Split”."],
  [/holdfast retry --from STEP/, "“Retry from a step”"],
  [/(?<=or use )holdfast retry/, "“Retry now”"],
  [/holdfast skip/, "“Skip”"],
  [/holdfast rollback --resend/, "“Resend”"],
  [/holdfast op resolve/, "“Resolve”"],
  [/holdfast op compensate/, "“Compensate” on the call's page"],
  [/holdfast op undone with --gone or --stands/, "“Record outcome” under Unknown operations", "#/operations"],
  [/holdfast op show (\S+\/\d+)/, "the call's evidence", ([, id]) => path`#/operations/${id}`],
  [/holdfast op show/, "the call's page"],
  [/holdfast gate open/, "“Open gate”"],
  [/holdfast gate status/, "the failover gate", "#/gate"],
  [/holdfast approval list/, "the Approvals page", "#/approvals"],
  [/holdfast list --stopped/, "the list of stopped runs", "#/runs?stopped=true"],
  [/holdfast dlq list/, "the dead letters", "#/dead-letters"],
  [/holdfast dlq replay/, "“Replay” on its dead letter", "#/dead-letters"],
  [/holdfast failures/, "the Failures page", "#/failures"],
  [/holdfast queues/, "the Queues page", "#/queues"],
  [/holdfast status/, "the overview", "#/"],
  [/with holdfast show/, "on its page"],
  [/--tenant\b/, "the tenant"],
];

/** @param {string} text */
export const localTimes = (text) => text.replace(SERVER_TIME, (_, day, time) => dateTime(Date.parse(`${day}T${time}Z`)));

/** @param {string | null | undefined} advice @returns {Child[]} */
export function consoleAdvice(advice) {
  /** @type {Child[]} */
  const parts = [];
  let rest = localTimes(advice ?? "");
  for (let done = ""; ; ) {
    const found = PHRASES.flatMap(([pattern, text, href]) => {
      const match = pattern.exec(rest);
      return match ? [{ match, text, href }] : [];
    }).sort((a, b) => a.match.index - b.match.index)[0];
    if (!found) return rest ? [...parts, rest] : parts;
    const { match, text, href } = found;
    const before = rest.slice(0, match.index);
    const phrase = /(^|\. )$/.test(done + before) ? capitalize(text) : text;
    parts.push(before, href ? h("a", { href: typeof href === "string" ? href : href(match) }, phrase) : phrase);
    done += before + phrase;
    rest = rest.slice(match.index + match[0].length);
  }
}
