// The axes of charts, with ticks at round times and values.
import { clock, day, roundUp, timeOfDay } from "./format.js";

const [SECOND, MINUTE, HOUR, DAY] = [1000, 60000, 3600000, 86400000];
const TIME_STEPS = [15 * SECOND, 30 * SECOND, ...[1, 2, 5, 10, 15, 30].map((n) => n * MINUTE), ...[1, 2, 3, 6, 12].map((n) => n * HOUR), DAY, 2 * DAY];
const DURATIONS = [1, 10, 100, SECOND, 10 * SECOND, MINUTE, 10 * MINUTE, HOUR, 6 * HOUR, DAY, 10 * DAY, 100 * DAY, 10000 * DAY];
const MOST_TICKS = 5;
/** A count this many times the typical one would flatten the others on a linear axis. */
const SPIKE = 8;

/** @typedef {{ticks: number[], height: (value: number) => number, logarithmic: boolean}} Scale A height is from 0 to 1. */

/** Round local times within a period. @param {number} from @param {number} to Unix milliseconds */
export function timeTicks(from, to) {
  const step = TIME_STEPS.find((one) => (to - from) / one < MOST_TICKS) ?? 7 * DAY;
  const offset = (/** @type {number} */ at) => new Date(at).getTimezoneOffset() * MINUTE;
  const ticks = [];
  for (let local = Math.ceil((from - offset(from)) / step) * step; local + offset(to) <= to; local += step) {
    const at = local + offset(local + offset(from));
    ticks.push({ at, label: local % DAY === 0 ? day(at) : step < MINUTE ? clock(at) : timeOfDay(at) });
  }
  return ticks;
}

/** Keeps the highest tick and every n-th below it. @param {number[]} ticks */
const thinned = (ticks) => ticks.filter((_, n) => (ticks.length - 1 - n) % Math.ceil(ticks.length / MOST_TICKS) === 0);

/** Durations differ by orders of magnitude, so their axis is always logarithmic. @param {number[]} values @returns {Scale} */
export function durationScale(values) {
  const [least, peak] = values.length ? [Math.min(...values), Math.max(...values)] : [10, SECOND];
  const low = Math.min(Math.max(0, DURATIONS.findLastIndex((tick) => tick < least)), DURATIONS.length - 2);
  const high = Math.max(low + 1, DURATIONS.findIndex((tick) => tick >= Math.min(peak, DURATIONS[DURATIONS.length - 1])));
  const power = (/** @type {number} */ value) => Math.log(Math.max(value, DURATIONS[low]) / DURATIONS[low]);
  return { ticks: thinned(DURATIONS.slice(low, high + 1)), height: (value) => power(value) / power(DURATIONS[high]), logarithmic: true };
}

/** Linear, unless a spike would flatten the rest. @param {number[]} values @returns {Scale} */
export function countScale(values) {
  const positive = values.filter((value) => value > 0).sort((a, b) => a - b);
  const peak = Math.max(1, ...positive);
  const typical = Math.max(1, positive[Math.floor((positive.length - 1) / 2)] ?? 0);
  if (peak < SPIKE * typical) {
    const top = 2 * roundUp(Math.max(peak / 2, 1));
    return { ticks: [0, top / 2, top], height: (value) => value / top, logarithmic: false };
  }
  const powers = Array.from({ length: Math.ceil(Math.log10(peak)) }, (_, n) => 10 ** (n + 1));
  return { ticks: [0, ...thinned(powers)], height: (value) => Math.log1p(value) / Math.log1p(Math.max(...powers)), logarithmic: true };
}
