// Finds a missing `await`. JavaScript has no hook for a truth test or a discarded value, so this parses the source
// of the call, for the few handles that nothing awaits when the task function is next idle.
import { readFileSync, statSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { warn } from "../errors.js";
import type { Misuse } from "./misuses.js";

/** Its `stack` is formatted only when it is read. */
export interface Site {
  stack?: unknown;
}

/** A larger file, such as a bundle, would block the event loop for too long. */
const MAX_SOURCE_BYTES = 256 * 1024;
const files = new Map<string, Map<string, Misuse>>();
const warned = new Set<string>();

export function warnOnce(handler: string, problem: string): void {
  const text = `task ${handler}: ${problem}`;
  if (warned.has(text)) return;
  warned.add(text);
  warn(text);
}

/** Captures up to `depth` callers of the executing function `callee`. */
export function callersOf(callee: (...args: never[]) => unknown, depth = 1): Site {
  const [site, limit] = [{}, Error.stackTraceLimit];
  Reflect.set(Error, "stackTraceLimit", depth);
  Error.captureStackTrace(site, callee);
  Reflect.set(Error, "stackTraceLimit", limit);
  return site;
}

/** Parses one line of a stack trace. */
export function position(frame = ""): { file: string; line: number; column: number } | undefined {
  const [, file, line, column] = /^\s*at (?:[^/(]* \()?(.+):(\d+):(\d+)\)?$/.exec(frame) ?? [];
  if (!file) return undefined;
  return { file: file.startsWith("file:///") ? fileURLToPath(file) : file, line: Number(line), column: Number(column) };
}

function misusesIn(file: string): Map<string, Misuse> {
  try {
    if (statSync(file).size > MAX_SOURCE_BYTES) return new Map();
    // eslint-disable-next-line @typescript-eslint/no-require-imports -- most programs never need the parser
    const { findMisuses } = require("./misuses.js") as typeof import("./misuses.js");
    return findMisuses(readFileSync(file, "utf8"), !/\.[cm]?ts$/.test(file));
  } catch {
    return new Map(); // deployed without the sources that its source map names, or in an unknown dialect
  }
}

/** Describes the mistake, if the handle that `method` of ctx made at `site` is discarded or taken for its result. */
export function missingAwait(site: Site, method: string): Misuse | undefined {
  const at = position(String(site.stack).split("\n")[1]);
  if (!at) return undefined;
  if (!files.has(at.file)) files.set(at.file, misusesIn(at.file));
  const misuse = files.get(at.file)!.get(`${at.line}:${at.column}:${method}`);
  return misuse && { ...misuse, problem: `${at.file}:${at.line}: ${misuse.problem}; add \`await\`` };
}
