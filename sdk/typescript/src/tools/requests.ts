// Decides whether a replayed call or child still has the request that was recorded.
import { createHash } from "node:crypto";
import type { StartEntry } from "../worker/protocol.js";
import { isObject, plainObject, sortedJson } from "../values/values.js";

type Json = Record<string, unknown>;
type Path = (string | number)[];

/** A field that the caller did not choose, so that adding it to a schema does not change the call. */
interface Default {
  path: Path;
  value: unknown;
  /** Otherwise the schema may make another value on each replay. */
  constant: boolean;
}

const MAX_FIELDS = 64;
const MAX_DEFAULTS_BYTES = 4096;
const MAX_GUESSES = 512;
const MAX_NAME = 1000;
/** For each object of a parsed input, the keys that its schema added. */
const supplied = new WeakMap<object, string[]>();

const sha256 = (text: string) => createHash("sha256").update(text).digest("hex");
export const digestOf = (request: Json) => sha256(sortedJson(request)).slice(0, 32);
export const isContainer = (value: unknown): value is Json => typeof value === "object" && value !== null;

/** Returns the ledger's name for a call or child. A name that it cannot store is shortened and hashed. */
export function operationName(what: string, name: string): string {
  if (typeof name !== "string" || !name || name.length > MAX_NAME)
    throw new RangeError(`${what} must be a string of 1 to ${MAX_NAME} characters, not "${String(name).slice(0, 80)}"`);
  return storedName(name);
}

export function storedName(name: string): string {
  if (/^[\w.:-]{1,64}$/.test(name)) return name;
  return `${name.replace(/[^\w.:-]/gu, "_").slice(0, 39)}-${sha256(name).slice(0, 24)}`;
}

/** Remembers which fields of a task's input came from the defaults of its schema. */
export function noteDefaults(given: unknown, parsed: unknown): void {
  if (!isContainer(given) || !isContainer(parsed) || given === parsed) return;
  const added = Object.keys(parsed).filter((key) => !(key in given));
  if (added.length && isObject(parsed)) supplied.set(parsed, added);
  for (const key of Object.keys(given)) noteDefaults(given[key], parsed[key]);
}

function defaults(source: unknown, value: unknown, path: Path = [], found: Default[] = []): Default[] {
  if (!isContainer(value)) return found;
  const from = isContainer(source) ? source : {};
  for (const [key, member] of Object.entries(value)) {
    if (isObject(value) && (member === null || supplied.get(from)?.includes(key)))
      found.push({ path: [...path, key], value: member, constant: member === null });
    else if (isContainer(member)) defaults(from[key], member, [...path, isObject(value) ? key : Number(key)], found);
  }
  return found;
}

function checksum(value: unknown): string {
  const text = isContainer(value) ? sortedJson(value) : `${typeof value}${value}`;
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return ((hash ^ (hash >>> 16)) & 0xffff).toString(16);
}

/** Returns a short checksum for each field, as deep as the limit allows. They serve only to name a changed field. */
function fields(request: Json): Record<string, string> {
  for (let level = Object.entries(request); ;) {
    let opened = false;
    const deeper = level.flatMap(([path, value]): [string, unknown][] => {
      const members = isContainer(value) ? Object.entries(value) : [];
      if (!members.length || members.length > MAX_FIELDS) return [[path, value]];
      opened = true;
      return members.map(([key, member]) => [`${path}.${key}`, member]);
    });
    if (!opened || deeper.length > MAX_FIELDS)
      return Object.fromEntries(level.map(([path, value]) => [path.slice(0, 100), checksum(value)]));
    level = deeper;
  }
}

function edited(request: Json, remove: Path[], add: [Path, unknown][] = []): Json {
  const result = structuredClone(request);
  const parentOf = (path: Path) =>
    path.slice(0, -1).reduce<unknown>((at, key) => (isContainer(at) && Object.hasOwn(at, key) ? at[key] : null), result);
  for (const path of remove) {
    const parent = parentOf(path);
    if (isObject(parent)) Reflect.deleteProperty(parent, path.at(-1)!);
  }
  for (const [path, value] of add) {
    const parent = parentOf(path);
    if (isObject(parent) && !(path.at(-1)! in parent)) parent[path.at(-1)!] = value;
  }
  return result;
}

function* subsets<T>(items: T[], size: number): Generator<T[]> {
  if (!size) return yield [];
  for (const [i, item] of items.entries())
    for (const rest of subsets(items.slice(i + 1), size - 1)) yield [item, ...rest];
}

/** `value` is {tool, request} or {handler, input} as JSON; `source` has the objects that it was made from. */
export class Request {
  constructor(
    readonly value: Json,
    private readonly source: Json,
  ) {}

  /** Returns the members of the call's `start` entry. */
  record(): Pick<StartEntry, "digest" | "fields" | "defaults"> {
    const entry = { digest: digestOf(this.value), fields: JSON.stringify(fields(this.value)) };
    const found = defaults(this.source, this.value);
    const text = sortedJson(found.map(({ path, value }) => [path, value]));
    return found.length && text.length <= MAX_DEFAULTS_BYTES ? { ...entry, defaults: text } : entry;
  }

  /** Returns the recorded request, unless this one differs from it in more than defaults. With `exact`, those keep their values. */
  asRecorded(entry: StartEntry, exact = false): Json | undefined {
    return this.match(entry, exact) ?? this.withTags(false)?.match(entry, exact) ?? this.withTags(true)?.match(entry, exact);
  }

  hasGeneratedDefaults(): boolean {
    return defaults(this.source, this.value).some(({ constant }) => !constant);
  }

  /** The setting preserveTypes may have changed since the request was recorded. */
  private withTags(preserve: boolean): Request | undefined {
    try {
      const payload = plainObject("the request", this.source, { what: "", preserve, converts: true });
      const value = { ...this.value, ...payload };
      return digestOf(value) === digestOf(this.value) ? undefined : new Request(value, this.source);
    } catch {
      return undefined;
    }
  }

  private match(entry: StartEntry, exact: boolean): Json | undefined {
    let guesses = 0;
    for (const candidate of this.candidates(entry, exact)) {
      if (digestOf(candidate) === entry.digest) return candidate;
      if (++guesses > MAX_GUESSES) break;
    }
    return undefined;
  }

  private *candidates(entry: StartEntry, exact: boolean): Generator<Json> {
    yield this.value;
    const recorded: [Path, unknown][] = JSON.parse(entry.defaults ?? "[]");
    const known = new Set(recorded.map(([path]) => JSON.stringify(path)));
    const found = defaults(this.source, this.value);
    const replaced = found.filter(({ path, constant }) => !((constant || exact) && known.has(JSON.stringify(path))));
    yield edited(
      this.value,
      replaced.map(({ path }) => path),
      recorded,
    );
    if (recorded.length) return;
    // The defaults of that time are not recorded, so guess which fields are new: the last ones first.
    const byField = new Map<string, Path[]>();
    for (const { path } of found) {
      const field = JSON.stringify(path.filter((key) => typeof key === "string")); // list items gain a field together
      if (!byField.get(field)?.push(path)) byField.set(field, [path]);
    }
    const groups = [...byField.values()].reverse();
    for (let count = 1; count < groups.length; count++) yield edited(this.value, groups.slice(0, count).flat());
    for (let count = 1; count < groups.length; count++)
      for (const chosen of subsets(groups, count)) yield edited(this.value, chosen.flat());
  }

  /** Says what changed, without values. */
  difference(entry: StartEntry): string {
    const after = fields(this.value);
    const before: Record<string, string> = entry.fields ? JSON.parse(entry.fields) : after;
    const differing = Object.keys({ ...before, ...after }).filter((path) => before[path] !== after[path]);
    const changed = differing.filter((path) => path in before && path in after);
    const named = changed.length ? changed : differing.sort();
    return `now has a different ${named.slice(0, 5).join(", ") || "target or request"}`;
  }
}
