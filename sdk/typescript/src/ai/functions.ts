// The application's functions that the AI SDK calls in the task function. Each is recorded, or else named.
import { transcripts } from "../chat/transcript.js";
import { warn } from "../errors.js";
import { scope } from "../run/scope.js";
import { isObject } from "../values/values.js";
import { type Codec, memoized } from "./memo.js";
import { fromJson, toJson } from "./response.js";
import { hasOwnCode } from "./schemas.js";
import { misuse } from "./task.js";

type Fields = Record<string, unknown>;
type Callback = (...args: never[]) => unknown;

const OBSERVER = /^(experimental_)?on[A-Z]/;
const DECISION = /^(needsApproval|toolApproval|stopWhen|(experimental_)?repairToolCall)$/;
/** The adapter replaces these, or the AI SDK calls nothing in them. Any other function is named, whatever its option. */
const EXEMPT = /^(model|tools|execute|(in|out)putSchema|output|experimental_download|prompt|messages|options|(runtime|tools)Context|_internal)$/;
const RESULT: Codec<unknown> = { dump: (result) => ({ value: toJson(result) }), load: ({ value }) => ({ result: fromJson(value) }) };
const wrappers = new WeakSet<object>();
const warned = new Set<string>();

function recording(name: string, callback: Callback, isObserver: boolean, option: string, pure: readonly string[]): Callback {
  async function wrapper(this: unknown, ...args: never[]): Promise<unknown> {
    const event: Fields = Object(args.at(-1));
    const step = Array.isArray(event.steps) ? event.steps.at(-1) : event;
    const subject = event.toolCallId ?? (event.toolCall as Fields | undefined)?.toolCallId ?? step?.response?.id ?? "";
    const call = async () => callback.apply(this, args);
    const errors: unknown[] = [];
    const observe = async () => {
      const result = await call().catch((error: unknown) => errors.push(error));
      return isObject(result) && result.retry === true ? { retry: true } : undefined; // the only result that counts
    };
    const shared = [event.runtimeContext, event.toolsContext, event.context];
    const result = await memoized(name, String(subject), isObserver ? observe : call, RESULT, { option, isPure: pure.includes(option), shared });
    if (errors.length) throw errors[0];
    return result;
  }
  wrappers.add(wrapper);
  return wrapper;
}

/**
 * Returns a callback, such as an `onFinish` for one call, that a replay does not call again. It must not change
 * variables of the task function. durable() does this to the callbacks that it is given.
 */
export function recorded<Event>(name: string, callback: (event: Event) => unknown): (event: Event) => Promise<void> {
  return recording(name, callback, true, "", []) as (event: Event) => Promise<void>;
}

/** Returns a copy of settings or of a tool whose callbacks and decisions are recorded. */
export function withRecorded<T extends object>(owner: string, fields: T, pure: readonly string[] = []): T {
  const wrap = (name: string, value: unknown, option: string): unknown => {
    if (typeof value === "function") return wrappers.has(value) ? value : recording(name, value as Callback, OBSERVER.test(option), option, pure);
    if (Array.isArray(value)) return value.map((item, i) => wrap(`${name}.${i}`, item, option));
    if (!isObject(value)) return value;
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, wrap(`${name}.${key}`, item, option)]));
  };
  const chosen = Object.entries(fields).filter(([key]) => OBSERVER.test(key) || DECISION.test(key));
  return { ...fields, ...Object.fromEntries(chosen.map(([key, value]) => [key, wrap(`${owner}:${key}`, value, key)])) };
}

function holdsFunction(value: unknown, depth = 3): boolean {
  if (typeof value === "function") return !wrappers.has(value);
  return depth > 0 && typeof value === "object" && Object.values(value ?? {}).some((item) => holdsFunction(item, depth - 1));
}

/** Returns the names of the functions among settings, a tool or the options of one call that a replay calls again. */
export function unrecorded(fields: object): string[] {
  const repeats = ([key, value]: [string, unknown]) => {
    if (!value || EXEMPT.test(key) || DECISION.test(key) || key.endsWith("telemetry")) return false;
    return key.endsWith("Schema") ? hasOwnCode(value) : holdsFunction(value);
  };
  return Object.entries(fields).filter(repeats).map(([key]) => key);
}

/** Returns ["telemetry"] if a call with these settings reports to integrations, its own or the registered ones. */
export function telemetry(settings: object): string[] {
  const { experimental_telemetry: old, telemetry: own = old } = settings as Record<string, Fields | undefined>;
  const integrations = own?.integrations ?? (globalThis as Fields).AI_SDK_TELEMETRY_INTEGRATIONS ?? [];
  return own?.isEnabled !== false && [integrations].flat().length ? ["telemetry"] : [];
}

export function checkPure(agent: string, found: string[], pure: readonly string[] = []): void {
  const names = [...new Set(found)].filter((name) => !pure.includes(name));
  if (!names.length) return;
  refuse(
    `agent ${agent} calls ${names.join(", ")} again on every replay; wrap a callback in recorded(), or move any side` +
      ` effect to a step or tool and declare pure: ${JSON.stringify(names)}`,
  );
}

/** Fails a chat's turn, and makes any other run wait. An open run that has passed this point continues. */
export function refuse(detail: string): void {
  const run = scope.getStore()?.run;
  if (!run) return;
  if (transcripts.has(run)) throw misuse(detail);
  if (!run.journal.replaying) {
    run.awaitOtherCode(detail);
    throw misuse(detail);
  }
  if (!warned.has(detail)) warn(detail);
  warned.add(detail);
}
