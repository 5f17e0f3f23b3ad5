// Numbers, times and status codes as text.

export const count = new Intl.NumberFormat("en").format;
export const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format;
export const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" }).format;
export const dateTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long", hourCycle: "h23" }).format;

export const timeOfDay = new Intl.DateTimeFormat(undefined, { timeStyle: "short", hourCycle: "h23" }).format;
export const day = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" }).format;

/** A time to the minute, with its day unless that is today. @param {number} time Unix milliseconds */
export const minute = (time) => (day(time) === day(Date.now()) ? timeOfDay(time) : `${day(time)} ${timeOfDay(time)}`);

/** The start and end of an interval. @param {number} start Unix milliseconds @param {number} ms its length */
export const interval = (start, ms) => [start, start + ms].map((time) => (ms % 60000 ? clock(time) : minute(time)));

const timeWithZone = new Intl.DateTimeFormat(undefined, { timeStyle: "long", hourCycle: "h23" }).format;

/** Leaves out today's date. @param {number} time Unix milliseconds */
export const moment = (time) => (new Date(time).toDateString() === new Date().toDateString() ? timeWithZone(time) : dateTime(time));

/**
 * Turns a date, or a date and time, without a zone into RFC 3339 in the browser's zone. Returns any other text unchanged.
 * @param {string} text such as 2027-01-05 or 2027-01-06 17:00
 */
export function withZone(text) {
  const [, date, time = "00:00", seconds = ":00"] = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d)(:\d\d)?)?$/.exec(text) ?? [];
  const local = new Date(`${date}T${time}${seconds}`);
  if (local.getDate() !== Number(date?.slice(-2))) return text;
  const offset = -local.getTimezoneOffset();
  const digits = [Math.trunc(offset / 60), offset % 60].map((n) => String(Math.abs(n)).padStart(2, "0"));
  return `${new Date(Number(local) + offset * 60000).toISOString().slice(0, 19)}${offset < 0 ? "-" : "+"}${digits.join(":")}`;
}

/** @param {number} n @param {string} noun */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

/** @param {string} code in snake_case or camelCase */
export const words = (code) => code.replace(/_|\B(?=[A-Z])/g, " ").toLowerCase();

/** @param {string} text */
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @type {[number, string][]} */
const UNITS = [
  [86400000, "d"],
  [3600000, "h"],
  [60000, "min"],
  [1000, "s"],
];

/** Returns the largest unit that fits, as its length in milliseconds and its symbol. @param {number} ms @returns {[number, string]} */
export const unitOf = (ms) => UNITS.find(([size]) => ms >= size) ?? [1, "ms"];

/** @param {number} ms */
export function duration(ms) {
  const [size, symbol] = unitOf(ms);
  const value = Math.max(0, ms / size);
  return `${Number(value.toFixed(value < 10 ? 1 : 0))} ${symbol}`;
}

/** @param {number} time Unix milliseconds */
export function relative(time) {
  const distance = Math.abs(time - Date.now());
  const [size, symbol] = unitOf(distance);
  const text = `${Math.floor(distance / size)} ${symbol}`;
  if (distance < 2000) return "just now";
  return time < Date.now() ? `${text} ago` : `in ${text}`;
}

/** Rounds a positive number up to 1, 2 or 5 times a power of ten. @param {number} value */
export function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((factor) => factor * power >= value) ?? 10);
}
