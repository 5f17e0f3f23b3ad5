// In development and tests, reports random values, clocks and requests in a task function, with the application's line.
import crypto from "node:crypto";
import { existsSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { dirname, sep } from "node:path";
import { callersOf, position } from "./awaits.js";
import { scope } from "./scope.js";

/** For each task in a process, because formatting a stack is slow. */
const MAX_STACKS = 1000;
/** The SDK's modules that call task functions and branches. */
const ENTRIES = /[/\\](worker|app|entity|batch|race)\.[jt]s$/;
const stacks = new WeakMap<object, number>();
let sdk: string | undefined;

const isOwn = (file: string) => !file.startsWith("node:") && !file.includes("node_modules") && !file.startsWith(sdk!);

/** Ignores code that a library calls, such as a log formatter or a field's default. */
function taskLine(stack: string): string | undefined {
  const lines = stack.split("\n").filter((line) => !/^\s*at async |node:internal.process/.test(line));
  const frames = lines.flatMap((line) => position(line) ?? []);
  // The values that an input's schema generates are recorded.
  if (frames.some(({ file }) => file.startsWith(`${sdk}values${sep}generated.`))) return undefined;
  const [first, outer] = [frames[0], frames.find(({ file }) => !isOwn(file))];
  if (!first || first === outer || (outer && !(outer.file.startsWith(sdk!) && ENTRIES.test(outer.file)))) return undefined;
  return `${first.file}:${first.line}`;
}

function observe(owner: object | undefined, name: string, what: string): void {
  const original: unknown = owner && Reflect.get(owner, name);
  if (!owner || typeof original !== "function") return;
  const apply = (target: () => unknown, self: unknown, args: unknown[]): unknown => {
    const { run, foreign, memos } = scope.getStore() ?? {};
    const count = run?.task && foreign && !memos?.length ? (stacks.get(run.task) ?? 0) : Infinity;
    if (run?.task && count < MAX_STACKS) {
      stacks.set(run.task, count + 1);
      const line = scope.run({}, (site) => taskLine(String(site.stack)), callersOf(apply, 10));
      const problem = `${what} is used outside a step, so a replay can get another result; move it into ctx.step()`;
      if (line) run.unrecorded.push(`${line}: ${problem}`);
    }
    return Reflect.apply(target, self, args);
  };
  Reflect.set(owner, name, new Proxy(original, { apply }));
}

/** Whether `holdfast up` started this process or uses its working directory. HOLDFAST_DEV overrides that. */
export function inDevelopment(): boolean {
  return process.env.HOLDFAST_DEV === undefined ? existsSync(".holdfast/stack.json") : process.env.HOLDFAST_DEV === "1";
}

/** `new Date()` is not observed: replacing the constructor would break libraries that compare with it. */
export function watchTaskFunctions(): void {
  if (sdk !== undefined) return;
  const file = position(String(callersOf(watchTaskFunctions).stack).split("\n")[1])?.file ?? "";
  sdk = dirname(file.replace(/[/\\]determinism\.[jt]s$/, "")) + sep; // in a bundle, the bundle's folder
  observe(Math, "random", "a random value");
  observe(globalThis.crypto, "randomUUID", "a random value");
  for (const name of ["randomUUID", "randomInt", "randomBytes"]) observe(crypto, name, "a random value");
  observe(Date, "now", "the clock");
  for (const name of ["instant", "zonedDateTimeISO", "plainDateTimeISO", "plainDateISO", "plainTimeISO"])
    observe(globalThis.Temporal?.Now, name, "the clock");
  observe(globalThis, "fetch", "an HTTP request");
  syncBuiltinESMExports();
}
