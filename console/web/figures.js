// What the pages of handlers and tools share: periods, and readings of their figures.
import { get, session } from "./api.js";
import { badge, small, tabs } from "./components.js";
import { h } from "./dom.js";
import { compact, duration } from "./format.js";

const WINDOWS = { "1 h": "", "6 h": "21600", "24 h": "86400", "7 d": "604800" };
const NOTICEABLE_MS = 50;

/** @typedef {"handler" | "tool"} Kind */

/** @param {Route} route */
export const windowTabs = (route) => tabs(route, "window", WINDOWS);

/** A link to a page may lack the tenant of a session that is limited to some. @param {Route} route */
export const tenantOf = (route) => route.query.get("tenant") || (session?.tenants?.[0] ?? null);

/** @template T @param {string} url @param {Route} route @param {string[]} names the parameters to pass on @returns {Promise<T>} */
export const getFigures = (url, route, names) =>
  get(url, { ...Object.fromEntries(names.map((name) => [name, route.query.get(name)])), tenant: tenantOf(route) });

/** @param {Figures} figures */
export const errorsOf = ({ failed, failed_attempts }) => failed + failed_attempts;

/** @param {Figures} figures */
export const endedOf = ({ succeeded, failed, cancelled = 0 }) => succeeded + failed + cancelled;

/** @param {number} n @param {Figures} figures */
export const perMinute = (n, { seconds }) => (seconds ? (60 * n) / seconds : null);

/** @param {Figures} figures */
export function rateText(figures) {
  const rate = perMinute(endedOf(figures), figures) ?? 0;
  return rate > 0 && rate < 0.01 ? "<0.01" : compact(Number(rate.toFixed(2)));
}

/** @param {number | null} ms */
export const timeText = (ms) => (ms === null ? "–" : duration(ms));

/** @param {number | null} median @param {number | null} p95 */
export const percentiles = (median, p95) => (median === null ? "–" : [timeText(median), small(`p95 ${timeText(p95)}`)]);

/**
 * Finds the step from which every median is at least twice every earlier one. Times below 50 ms count as equal.
 * @param {(number | null)[]} medians
 * @returns {{index: number, factor: number} | null} the largest such rise
 */
export function slowdown(medians) {
  const measured = medians.flatMap((ms, index) => (ms === null ? [] : { index, ms: Math.max(ms, NOTICEABLE_MS) }));
  const times = measured.map(({ ms }) => ms);
  const rises = measured.map(({ index }, n) => ({ index, factor: n && Math.min(...times.slice(n)) / Math.max(...times.slice(0, n)) }));
  return rises.filter(({ factor }) => factor >= 2).sort((a, b) => b.factor - a.factor)[0] ?? null;
}

/** The step in which the runs that ended in step `index` typically began. @param {Rollup} rollup @param {number} index */
export const startOfRuns = ({ points, step_seconds }, index) =>
  points[Math.max(0, index - Math.round((points[index].duration_p50_ms ?? 0) / 1000 / step_seconds))];

/**
 * Finds the step since which fewer than half as many runs have ended as were submitted. Open runs have no duration yet,
 * so only this shows that they are stuck. Runs of the last two steps may simply not have had time.
 * @param {Figures[]} points
 * @returns {{index: number, submitted: number, ended: number} | null} the step with the largest shortfall
 */
export function pileUp(points) {
  let [submitted, ended, largest] = [0, 0, 0];
  let found = null;
  for (let index = points.length - 1; index >= 0; index--) {
    submitted += points[index].submitted ?? 0;
    ended += endedOf(points[index]);
    if (submitted - 2 * ended > largest) [found, largest] = [{ index, submitted, ended }, submitted - 2 * ended];
  }
  return found && found.index < points.length - 2 ? found : null;
}

/** @param {{factor: number}} rise */
export const slowerBadge = ({ factor }) => badge(`${compact(Math.floor(factor))}× slower`, "warn");

/** A small bar chart. @param {(number | null)[]} values @param {string} tone */
export function sparkline(values, tone) {
  const peak = Math.max(...values.map((value) => value ?? 0));
  const bars = values.map((value, n) => (value ? `M${n + 0.1} 20v${-Math.max(1.5, (20 * value) / peak)}h0.8V20Z` : ""));
  const size = { viewBox: `0 0 ${Math.max(values.length, 12)} 20`, preserveAspectRatio: "none" };
  return peak > 0 && h("svg.sparkline", { ...size, class: tone, "aria-hidden": "true" }, h("path", { d: bars.join("") }));
}

/** The live counts and state of a handler or tool. They are not known by tenant. @param {Route} route @param {Kind} kind */
export async function liveStates(route, kind) {
  const status = tenantOf(route) ? undefined : await route.status.catch(() => undefined);
  const handlers = (status?.handlers ?? []).map((one) => ({
    ...one,
    queued: one.ready + one.key_backlog,
    problem: one.down ? "down" : !one.pods && "no pod",
  }));
  const tools = (status?.tools ?? []).map((one) => ({
    ...one,
    running: one.dispatching,
    queued: one.prepared,
    problem: Date.parse(one.held_until ?? "") > Date.parse(status?.now ?? "") && "suspended",
  }));
  return new Map((kind === "handler" ? handlers : tools).map((one) => [one.name, one]));
}

/** @param {{paused: boolean, problem: string | false} | undefined} state */
export const stateBadge = (state) => (state?.paused ? badge("paused", "warn") : state?.problem && badge(state.problem, "bad"));
