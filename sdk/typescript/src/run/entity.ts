// The state of an entity, which the pod stores as the output of its last successful run.
import { createHash } from "node:crypto";
import type { Schema, Task, TaskOptions } from "../app.js";
import type { Context } from "../context.js";
import { Fail } from "../errors.js";
import { parseStable } from "../values/generated.js";
import { inStoredOrder } from "../values/json.js";
import type { Run } from "./replay.js";
import { scope } from "./scope.js";
import { revive } from "../values/type-changes.js";
import { plain } from "../values/values.js";

/** Keys are compared as text. A number must be a safe integer. */
export type EntityKey = string | number | bigint | boolean;

export interface EntityOptions<Event, State> extends TaskOptions<Event> {
  keyBy: string;
  /** The state of a key that has none. Each execution gets a copy. */
  initial: State;
  /** Validates and converts the stored state, as `input` does the event. */
  state?: Schema<State>;
}

/** Returns the next state. It may modify and return its argument. */
export type EntityFunction<Event, State, Preserve extends boolean = true> = (
  ctx: Context<Preserve>,
  state: State,
  event: Event,
) => State | PromiseLike<State>;

type Entity = Pick<Task, "name" | "preserveTypes" | "entity">;

export function keyText(key: EntityKey): string {
  if (["string", "bigint", "boolean"].includes(typeof key) || Number.isSafeInteger(key)) return String(key);
  throw new TypeError("an entity's key must be a string, integer or boolean");
}

/** Returns the API's parameter for a key, which may be too long for a URL. */
export function keyQuery(key: EntityKey): Record<string, string> {
  const text = keyText(key);
  return text.length <= 1000 ? { key: text } : { key_sha256: createHash("sha256").update(text).digest("hex") };
}

/** Returns the JSON of a state. Throws if the next event could not read it. */
export function encodeState(task: Entity, state: unknown): unknown {
  const what = `the state of ${task.name}`;
  const value = plain(what, state, false, { what, preserve: task.preserveTypes, converts: Boolean(task.entity?.schema), published: true });
  if (value === null) throw new TypeError(`${what} cannot be null or undefined; return the next state`);
  if (task.entity?.schema) readState(task, value);
  return value;
}

/** Returns a new copy of the stored state, or else of the initial state. Throws TypeError. */
export function readState({ name, entity }: Entity, stored: unknown, run?: Run): unknown {
  const given = { state: revive(inStoredOrder(stored === undefined ? (entity?.initial ?? null) : stored)) };
  const schema = entity?.schema;
  if (!schema) return given.state;
  const parse = ({ state }: typeof given) => ({ state: schema.parse(state) });
  try {
    return (run ? parseStable(run.journal, given, parse) : parse(given)).state;
  } catch (cause) {
    throw new TypeError(`the state of ${name} does not match its schema: ${cause}`, { cause });
  }
}

/** Returns the path of a stored value that `kept` lacks. */
function lostField(stored: unknown, kept: unknown): string | undefined {
  if (!stored || !kept || typeof stored !== "object" || typeof kept !== "object") return undefined;
  for (const [name, value] of Object.entries(stored)) {
    if (value !== null && !Array.isArray(stored) && !Object.hasOwn(kept, name)) return name;
    const below = lostField(value, Reflect.get(kept, name));
    if (below !== undefined) return `${name}.${below}`;
  }
  return undefined;
}

/** A schema drops the fields that it does not know, as after a rename or in an older build. Throws TypeError then. */
export function wholeState(task: Task, stored: unknown, run?: Run): unknown {
  const state = readState(task, stored, run);
  if (!task.entity?.schema || typeof stored !== "object") return state;
  const kept = Object(encodeState(task, state));
  const lost = lostField(stored, kept);
  if (lost !== undefined) throw new TypeError(`the state of ${task.name} would lose its field "${lost}"; keep it in the schema`);
  return state;
}

function currentState(run: Run): unknown {
  try {
    // Without the field, the initial state could overwrite a stored one.
    if (run.context.entity) return wholeState(run.task!, run.context.entity.state, run);
    throw new TypeError(`the run has no state, because the pod did not start ${run.context.handler} as an entity`);
  } catch (error) {
    run.inputRejected = true;
    throw new Fail((error as Error).message, { reason: "invalid_state" });
  }
}

/** Returns the task function. */
export function withState<Event, State, Preserve extends boolean>(run: EntityFunction<Event, State, Preserve>) {
  const execute = (ctx: Context<Preserve>, event: Event) => run(ctx, currentState(scope.getStore()!.run!) as State, event);
  return Object.assign(execute, { toString: () => String(run) }); // the build ID is a digest of this text
}
